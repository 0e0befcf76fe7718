"""Parse and format messages in protobuf's text format, extended with ``$name`` variables and ``"x"*1000`` repetition.

``$cluster`` and ``$member`` are the cluster ID and the member ID in etcd's recorded responses. A test case defines
other variables with ``capture``, which saves a value from a response.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Any

from google.protobuf import text_format
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message
from pyetcd.pb.field_descriptors import is_repeated

CLUSTER_ID = 14841639068965178418
MEMBER_ID = 10276657743932975437
"""The IDs of a member with the default URLs and token. The recorded server and all managed servers use those flags."""

IDS = f"cluster_id: {CLUSTER_ID} member_id: {MEMBER_ID}"
"""The text that ``$ids`` abbreviates in a formatted header."""

CONSTANTS: dict[str, int | str] = {"cluster": CLUSTER_ID, "member": MEMBER_ID}
WIDTH = 118

_STRING = r'"(?:[^"\\]|\\.)*"'
_TOKENS = re.compile(rf"(?P<repeat>{_STRING})\*(?P<times>\d+)|(?P<string>{_STRING})|\$(?P<name>\w+)")
_INSIDE = re.compile(r"\$\{(\w+)(:x)?\}")


class TextError(ValueError):
    """The text of a message cannot be parsed. The error message gives the position."""


def expand(text: str, variables: Mapping[str, int | str]) -> str:
    """Expand the variables and the repeated strings in the text of a message.

    A variable is written as ``$name`` outside strings, and as ``${name}`` or ``${name:x}`` (hexadecimal) inside
    strings.

    >>> expand('key: "ab"*2 lease: $l', {"l": 7})
    'key: "abab" lease: 7'
    """

    def value(name: str) -> int | str:
        if name not in variables:
            raise TextError(f"undefined variable ${name}: no earlier step of the test case sets this variable")
        return variables[name]

    def inside(match: re.Match[str]) -> str:
        found = value(match[1])
        return format(int(found) % 2**64, "x") if match[2] else str(found)

    def token(match: re.Match[str]) -> str:
        if match["repeat"]:
            return '"' + match["repeat"][1:-1] * int(match["times"]) + '"'
        if match["string"]:
            return _INSIDE.sub(inside, match["string"])
        if match["name"] == "ids":
            return IDS
        found = value(match["name"])
        return str(found) if isinstance(found, int) else json.dumps(found)

    return _TOKENS.sub(token, text)


def parse(text: str, message_type: type[Message], variables: Mapping[str, int | str] = CONSTANTS) -> Message:
    """Parse the text of a message.

    Raises TextError if the text uses an undefined variable, or is not valid protobuf text for ``message_type``.
    """
    try:
        return text_format.Parse(expand(text, variables), message_type())
    except text_format.ParseError as error:
        raise TextError(f"{message_type.DESCRIPTOR.name}: {error}") from None


def format_fields(message: Message) -> list[str]:
    """Format a message as a list of strings, with one string for each top-level field value.

    A nested message that does not fit on one line is split into one string for each of its own fields.
    """
    found = []
    for field, value in message.ListFields():
        for item in value if is_repeated(field) else [value]:
            part = type(message)()
            _set(part, field, item)
            text = _abbreviate_ids(text_format.MessageToString(part, as_one_line=True).strip())
            if len(text) > WIDTH and isinstance(item, Message):
                found += [f"{field.name} {{", *format_fields(item), "}"]
            else:
                found.append(text)
    return found


def _abbreviate_ids(text: str) -> str:
    """Replace CLUSTER_ID with ``$cluster`` and MEMBER_ID with ``$member`` in the text of a message.

    If the two ID fields are adjacent, as in a response header, both fields together become ``$ids``.
    """
    text = text.replace(IDS, "$ids")
    return text.replace(f": {CLUSTER_ID}", ": $cluster").replace(f": {MEMBER_ID}", ": $member")


def _set(part: Message, field: FieldDescriptor, item: Any) -> None:
    if field.message_type is not None and field.message_type.GetOptions().map_entry:
        raise TypeError(f"cannot format the field {field.name}, because map fields are not supported")
    if is_repeated(field):
        getattr(part, field.name).append(item)
    elif field.message_type is not None:
        getattr(part, field.name).CopyFrom(item)
        getattr(part, field.name).SetInParent()
    else:
        setattr(part, field.name, item)


def format_message(message: Message) -> str:
    """Format a message as text, with line breaks only between field values.

    The recorded cases use one fixed cluster ID and one fixed member ID. Those two values are written as ``$cluster``
    and ``$member``. In a response header, ``$ids`` abbreviates both fields together.

    >>> from pyetcd.pb import rpc_pb2
    >>> format_message(rpc_pb2.PutRequest(key=b"a", lease=3))
    'key: "a" lease: 3'
    """
    try:
        return wrap(format_fields(message))
    except TypeError:
        return _abbreviate_ids(text_format.MessageToString(message, as_one_line=True).strip())


def wrap(parts: list[str]) -> str:
    """Join the parts with spaces, wrapping at WIDTH. Continuation lines are indented by two spaces."""
    lines: list[str] = []
    for part in parts:
        if lines and len(lines[-1]) + 1 + len(part) <= WIDTH:
            lines[-1] += " " + part
        else:
            lines.append(part if not lines else "  " + part)
    return "\n".join(lines)
