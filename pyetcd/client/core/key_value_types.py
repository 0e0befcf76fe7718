"""The client's result types for key-value pairs and watch events."""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from typing import Any

from pyetcd.pb import kv_pb2 as kv

from .key_codec import KeyCodec


@dataclass(frozen=True, slots=True)
class Item:
    """A key and its value at one revision.

    Attributes:
        key: The key, without the client's prefix. Bytes that are not valid UTF-8 appear as surrogate escapes.
        value: The value.
        create_revision: The revision at which the key was created.
        mod_revision: The revision at which the key was last modified.
    """

    key: str
    value: bytes
    version: int
    """The number of puts since the key was created, or 0 for a deleted key."""
    create_revision: int
    mod_revision: int
    lease: int
    """The ID of the attached lease, or 0 if there is none."""

    @property
    def text(self) -> str:
        """The value decoded as UTF-8."""
        return self.value.decode()

    def json(self) -> Any:
        """Return the value parsed as JSON.

        Raises:
            ValueError: If the value is not valid JSON.
        """
        return json.loads(self.value)


@dataclass(frozen=True, slots=True)
class Change:
    """A put or a deletion that a watch delivered."""

    item: Item
    """The key after the change. For a deletion, only ``key`` and ``mod_revision`` are set."""
    before: Item | None = None
    """The key before the change, if the watch has ``previous=True`` and the previous item is available."""
    _prefix: bytes | None = field(default=None, repr=False, compare=False)  # of the client that received the change

    @property
    def deleted(self) -> bool:
        """Whether the change deleted the key."""
        return self.item.version == 0

    @property
    def created(self) -> bool:
        """Whether the change created the key."""
        return self.item.version == 1

    @property
    def key(self) -> str:
        """The key that changed."""
        return self.item.key

    @property
    def value(self) -> bytes:
        """The new value, which is empty for a deletion."""
        return self.item.value

    @property
    def text(self) -> str:
        """The new value decoded as UTF-8."""
        return self.item.text

    @property
    def revision(self) -> int:
        """The revision of the change."""
        return self.item.mod_revision


class _MutableItem:
    __slots__ = Item.__slots__


def to_item(pair: kv.KeyValue, names: KeyCodec) -> Item:
    """Convert a protobuf KeyValue to an Item."""
    # The constructor of a frozen dataclass would be the slowest part of a list (tests/bench/interfaces/clients.py).
    item: Any = _MutableItem()
    item.key = names.decode(pair.key)
    item.value = pair.value
    item.version = pair.version
    item.create_revision = pair.create_revision
    item.mod_revision = pair.mod_revision
    item.lease = pair.lease
    item.__class__ = Item
    return item  # type: ignore[no-any-return]


class _MutableChange:
    __slots__ = Change.__slots__


def to_change(event: kv.Event, names: KeyCodec) -> Change:
    """Convert a protobuf Event to a Change."""
    change: Any = _MutableChange()
    change.item = to_item(event.kv, names)
    change.before = to_item(event.prev_kv, names) if event.HasField("prev_kv") else None
    change._prefix = names.prefix
    change.__class__ = Change
    return change  # type: ignore[no-any-return]
