"""Ignore the differences from etcd that a server is allowed to have. conformance/declared.toml lists them."""

from __future__ import annotations

import re
import tomllib
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from google.protobuf.message import Message
from pyetcd.pb.field_descriptors import is_repeated

SOURCE = Path(__file__).parent.with_name("declared.toml")
PATCH_NUMBER = re.compile(r"\b(3\.\d+)\.\d+(?:[-+][\w.+-]+)?")


@dataclass(frozen=True, slots=True)
class AllowedDifference:
    """One entry of conformance/declared.toml, which allows a response field to differ from etcd's response.

    ``path`` is the full name of that field.
    """

    path: str
    how: str
    reason: str
    rebased: bool = False
    captured: bool = False
    several: bool = False

    def applies(self, context: ComparisonContext) -> bool:
        conditions = (
            (self.rebased, context.rebased),
            (self.captured, context.captured),
            (self.several, context.multi_node),
        )
        return all(actual or not required for required, actual in conditions)

    def permits(self, expected: int, actual: int, live: bool) -> bool:
        """Return whether the value ``actual`` of a response field is close enough to ``expected``.

        The numbers must be equal, unless this rule's ``how`` field has the form "up to N less". In that case,
        ``actual`` may be up to N below ``expected``. If ``live`` is true, ``actual`` may also be up to N above
        ``expected``.

        Pass ``live=True`` if ``expected`` comes from a running server instead of a recording.
        """
        slack = int(self.how.split()[2]) if self.how.startswith("up to ") else 0
        return (-slack if live else 0) <= expected - actual <= slack


@dataclass(frozen=True, slots=True)
class ComparisonContext:
    """The properties of a test run that determine which differences a comparison permits.

    Attributes:
        rebased: Whether the server's counters, such as the revision, differ from those in etcd's recorded responses.
        captured: Whether the test case has set a variable from a response, for example to a lease ID.
        live: Whether two running servers are compared, as opposed to one server and a recording.
        multi_node: Whether the cluster has several members.
        tls: Whether TLS is used.
    """

    rebased: bool = False
    captured: bool = False
    live: bool = False
    multi_node: bool = False
    tls: bool = False


@cache
def load_allowed_differences() -> tuple[AllowedDifference, ...]:
    with open(SOURCE, "rb") as file:
        return tuple(AllowedDifference(**item) for item in tomllib.load(file)["may_differ"])


def apply_allowed_differences(
    recorded: Message, actual: Message, context: ComparisonContext
) -> list[AllowedDifference]:
    """Hide the allowed differences by copying the affected fields from ``recorded`` into ``actual``.

    conformance/declared.toml lists the allowed differences. Return the entries that were applied.
    """
    known = {entry.path: entry for entry in load_allowed_differences() if entry.applies(context)}
    used: list[AllowedDifference] = []
    _copy_allowed_fields(recorded, actual, known, used, context.live)
    return used


def _copy_allowed_fields(
    recorded: Message, actual: Message, known: dict[str, AllowedDifference], used: list[AllowedDifference], live: bool
) -> None:
    for descriptor in recorded.DESCRIPTOR.fields:
        entry = known.get(descriptor.full_name)
        old, new = getattr(recorded, descriptor.name), getattr(actual, descriptor.name)
        if entry is not None:
            if old != new and _allowed(entry, descriptor, old, new, live):
                _copy(recorded, actual, descriptor)
                used.append(entry)
        elif descriptor.message_type is None or descriptor.message_type.GetOptions().map_entry:
            continue
        elif is_repeated(descriptor):
            for left, right in zip(old, new, strict=False):
                _copy_allowed_fields(left, right, known, used, live)
        elif recorded.HasField(descriptor.name) and actual.HasField(descriptor.name):
            _copy_allowed_fields(old, new, known, used, live)


def _allowed(entry: AllowedDifference, descriptor: Any, old: object, new: object, live: bool) -> bool:
    if entry.how == "ignore":
        return True
    if entry.how == "patch":
        return without_patch_number(str(old)) == without_patch_number(str(new))
    if isinstance(old, int) and isinstance(new, int):
        return entry.permits(old, new, live)
    assert entry.how == "order" and is_repeated(descriptor)
    return sorted(map(_key, old)) == sorted(map(_key, new))  # type: ignore[call-overload]


def without_patch_number(text: str) -> str:
    return PATCH_NUMBER.sub(r"\1.x", text)


def _key(item: object) -> bytes:
    if isinstance(item, Message):
        return item.SerializeToString()
    text = item if isinstance(item, bytes) else str(item).encode()
    return b" ".join(text.split()) if isinstance(item, str) else text


def _copy(source: Message, target: Message, descriptor: Any) -> None:
    target.ClearField(descriptor.name)
    value = getattr(source, descriptor.name)
    if is_repeated(descriptor):
        getattr(target, descriptor.name).extend(value)
    else:
        setattr(target, descriptor.name, value)
