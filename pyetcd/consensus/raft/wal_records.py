"""Raft's records, encoded exactly as in the WAL of etcd 3.7 (docs/protocol/files.md#log-records).

To produce the same bytes as etcd, the encoders follow these rules:

- The entry for a normal proposal has no type field.
- An entry without data, such as the first entry of a new leader, has no data field.
- A hard state always has all three fields, even if they are zero.

The decoders also accept the encoding of older etcd versions, which always write every field.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Any, NamedTuple

from pyetcd.pb.varint import fields, varint


class EntryType(IntEnum):
    """The types of Raft log entries."""

    NORMAL = 0
    CONF_CHANGE = 1
    CONF_CHANGE_V2 = 2


class Entry:
    """A Raft log entry, which consists of a term, an index, a type and the proposed data.

    Attributes:
        type: An :class:`EntryType` as a plain int.
        request: The in-memory form of ``data``, or None. Only the member that proposed the entry has this value, and
            uses it to avoid decoding ``data``. The value is neither replicated nor stored.
    """

    # This class is not a named tuple, because every write creates an entry. In the mypyc build, creating and reading a
    # named tuple takes seven times as long as using this class.
    __slots__ = ("data", "index", "request", "term", "type")

    def __init__(self, term: int, index: int, type: int = 0, data: bytes = b"", request: Any = None) -> None:
        self.term = term
        self.index = index
        self.type = type
        self.data = data
        self.request = request

    def row(self) -> tuple[int, int, int, bytes]:
        """Return the fields that are written to the log: the term, the index, the type and the data."""
        return self.term, self.index, self.type, self.data

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Entry) and self.row() == other.row() and self.request == other.request

    def __repr__(self) -> str:
        return f"Entry{(*self.row(), self.request)}"


class HardState(NamedTuple):
    """The Raft state that must survive a crash. ``vote`` is 0 if no vote was cast in ``term``."""

    term: int = 0
    vote: int = 0
    commit: int = 0


def with_min_term(state: HardState, term: int) -> HardState:
    """Return a hard state whose term is at least ``term``, which is the term of an entry or a snapshot on disk.

    If ``state`` has a lower term, the result has the new term, no vote and the same commit index. Otherwise, the result
    is ``state`` itself.
    """
    # The hard state is written after entries and snapshots, so a crash can leave it with an older term. Clearing the
    # vote is safe, because this member cannot have voted in a term that its hard state never recorded.
    return state if state.term >= term else HardState(term, 0, state.commit)


class ConfState(NamedTuple):
    """The Raft membership configuration, which lists the IDs of the voters and the learners.

    ``voters_outgoing``, ``learners_next`` and ``auto_leave`` are set only during a membership change that uses joint
    consensus.
    """

    voters: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()
    voters_outgoing: tuple[int, ...] = ()
    learners_next: tuple[int, ...] = ()
    auto_leave: bool = False


def encode_entry(entry: Entry) -> bytes:
    """Encode a raftpb.Entry. The type is omitted for a normal entry, and the data is omitted if it is empty."""
    kind = b"\x08" + varint(entry.type) if entry.type else b""
    prefix = kind + b"\x10" + varint(entry.term) + b"\x18" + varint(entry.index)
    if not entry.data:
        return prefix
    return b"".join((prefix, b"\x22", varint(len(entry.data)), entry.data))


def decode_entry(data: bytes) -> Entry:
    """Decode a raftpb.Entry, or raise ValueError."""
    numbers = [0, 0, 0, 0]
    body = b""
    for number, value in fields(data):
        if isinstance(value, bytes):
            if number == 4:
                body = value
        elif number < 4:
            numbers[number] = value
    return Entry(numbers[2], numbers[3], numbers[1], body)


def encode_hard_state(state: HardState) -> bytes:
    """Encode a raftpb.HardState, including fields that are zero."""
    return b"\x08" + varint(state.term) + b"\x10" + varint(state.vote) + b"\x18" + varint(state.commit)


def decode_hard_state(data: bytes) -> HardState:
    """Decode a raftpb.HardState, or raise ValueError."""
    found = {number: value for number, value in fields(data) if isinstance(value, int)}
    return HardState(found.get(1, 0), found.get(2, 0), found.get(3, 0))


def encode_conf_state(state: ConfState) -> bytes:
    """Encode a raftpb.ConfState. ``auto_leave`` is written even if it is false."""
    parts: list[bytes] = []
    for tag, members in zip((b"\x08", b"\x10", b"\x18", b"\x20"), state[:4], strict=True):
        for member in members:
            parts += (tag, varint(member))
    parts.append(b"\x28\x01" if state.auto_leave else b"\x28\x00")
    return b"".join(parts)


def decode_conf_state(data: bytes) -> ConfState:
    """Decode a raftpb.ConfState, or raise ValueError."""
    groups: dict[int, list[int]] = {1: [], 2: [], 3: [], 4: []}
    auto_leave = False
    for number, value in fields(data):
        if isinstance(value, int) and number in groups:
            groups[number].append(value)
        elif number == 5:
            auto_leave = bool(value)
    return ConfState(tuple(groups[1]), tuple(groups[2]), tuple(groups[3]), tuple(groups[4]), auto_leave)
