"""The few fields of a raftpb.Message that its way depends on, read without decoding its entries.

All releases write fields in ascending order (docs/protocol/peers.md#raft-messages), and entries are the seventh.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from enum import IntEnum
from typing import NamedTuple, cast

from pyetcd.pb.varint import checked_varint, read_varint

_ENTRIES = 7
_ENTRY_INDEX = 0x18
_VARINT = rb"([\x80-\xff]{0,9}[\x00-\x7f])"
_HEADER = re.compile(b"".join(rb"(?:\x%02x%b)?" % (number << 3, _VARINT) for number in range(1, _ENTRIES)))
_match = cast(Callable[[bytes], re.Match[bytes]], _HEADER.match)  # everything in it may be missing
"""Finds the numbers before the entries: one of them takes 1.5 µs, where walking over all takes 20."""


class MessageType(IntEnum):
    """The messages that the transport treats in ways of their own."""

    APP = 3
    SNAP = 7
    HEARTBEAT_RESP = 9


class Header(NamedTuple):
    """The fields of a raftpb.Message before its entries; ``sender`` is the field ``from``."""

    type: int = 0
    to: int = 0
    sender: int = 0
    term: int = 0
    log_term: int = 0
    index: int = 0  # type: ignore[assignment]  # shadows tuple.index


def read_header(message: bytes) -> Header:
    """Read the fields before the entries; raises ValueError when the bytes cannot begin a raftpb.Message."""
    found = _match(message)
    if found.end() < len(message) and checked_varint(message, found.end())[0] >> 3 < _ENTRIES:
        raise ValueError("fields of a message in disorder")
    return Header(*map(_number, found.groups()))


def index_of(message: bytes) -> int:
    """Return the index of the entry that an append follows."""
    return _number(_match(message)[6])


def _number(written: bytes | None) -> int:
    return 0 if written is None else read_varint(written, 0)[0]


def log_end(message: bytes) -> tuple[int, int]:
    """Return the term of an append and the index of its last entry, or its own index when it has no entries."""
    found, last = _match(message), None
    at = found.end()
    while at < len(message):
        tag, at = checked_varint(message, at)
        value, after = checked_varint(message, at)
        if tag & 7 == 2:
            if tag >> 3 == _ENTRIES:
                last = message[after : after + value]
            after += value
        at = after
    return _number(found[4]), _number(found[6]) if last is None else _entry_index(last)


def _entry_index(entry: bytes) -> int:
    """Type, term and index are varints before the data."""
    at = 0
    while at < len(entry):
        tag, at = checked_varint(entry, at)
        value, at = checked_varint(entry, at)
        if tag == _ENTRY_INDEX:
            return value
        if tag & 7:
            break
    return 0
