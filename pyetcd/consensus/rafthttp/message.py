"""Reads the fields of a raftpb.Message that the transport needs, without decoding the entries.

The functions rely on the order of the fields. All etcd versions write the fields in ascending order of field number
(docs/protocol/peers.md#raft-messages), so fields 1 to 6 come before the log entries in field 7.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from enum import IntEnum
from typing import Final, NamedTuple, cast

from pyetcd.pb.varint import checked_varint, read_varint

_ENTRIES: Final = 7
_ENTRY_INDEX: Final = 0x18
_VARINT: Final = rb"([\x80-\xff]{0,9}[\x00-\x7f])"
_HEADER: Final = re.compile(b"".join(rb"(?:\x%02x%b)?" % (number << 3, _VARINT) for number in range(1, _ENTRIES)))
_match: Final = cast(Callable[[bytes], re.Match[bytes]], _HEADER.match)  # every field is optional
"""Matches the fields before the entries.

Reading one such field takes 1.5 µs, whereas parsing all fields takes 20 µs.
"""


class MessageType(IntEnum):
    """The message types that the transport handles specially."""

    APP = 3
    SNAP = 7
    HEARTBEAT_RESP = 9


class Header(NamedTuple):
    """The fields of a raftpb.Message that precede its entries. ``sender`` is the protobuf field ``from``."""

    type: int = 0
    to: int = 0
    sender: int = 0
    term: int = 0
    log_term: int = 0
    index: int = 0  # type: ignore[assignment]  # shadows tuple.index


def read_header(message: bytes) -> Header:
    """Parse the leading fields of an encoded raftpb.Message, and stop before its log entries.

    Raises ValueError if those fields are malformed or out of order.
    """
    found = _match(message)
    if found.end() < len(message) and checked_varint(message, found.end())[0] >> 3 < _ENTRIES:
        raise ValueError("the fields of a Raft message are out of order")
    return Header(*map(_number, found.groups()))


def previous_index(message: bytes) -> int:
    """Return the index of the log entry that precedes the entries of an append message (MsgApp)."""
    return _number(_match(message)[6])


def _number(written: bytes | None) -> int:
    return 0 if written is None else read_varint(written, 0)[0]


def log_end(message: bytes) -> tuple[int, int]:
    """Return the term of an append message (MsgApp) and the index of its last entry.

    If the message has no entries, the index is the message's own ``index`` field.
    """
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
    """Return the log index of an encoded raftpb.Entry, or 0 if the entry has no index field."""
    # The type, the term and the index are varints that precede the data, so the search ends at any other wire type.
    at = 0
    while at < len(entry):
        tag, at = checked_varint(entry, at)
        value, at = checked_varint(entry, at)
        if tag == _ENTRY_INDEX:
            return value
        if tag & 7:
            break
    return 0
