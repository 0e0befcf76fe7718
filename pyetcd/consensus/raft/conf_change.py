"""Membership changes as Raft log entries, including the first entries of a new cluster."""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum
from typing import NamedTuple

from pyetcd.consensus.raft.wal_records import Entry, EntryType
from pyetcd.pb.varint import fields, varint


class ConfChangeType(IntEnum):
    """The kinds of membership changes."""

    ADD_NODE = 0
    REMOVE_NODE = 1
    UPDATE_NODE = 2
    ADD_LEARNER_NODE = 3


class ConfChange(NamedTuple):
    """A membership change (raftpb.ConfChange).

    ``context`` is a JSON description of the affected member. ``id`` is the request ID of the proposal, or 0 if there is
    no request ID.
    """

    type: int
    node_id: int
    context: bytes = b""
    id: int = 0


def encode_conf_change(change: ConfChange) -> bytes:
    """Encode a membership change as etcd does, with its request ID (if set), type, node ID and context."""
    parts = [b"\x08", varint(change.id)] if change.id else []
    parts += (b"\x10", varint(change.type), b"\x18", varint(change.node_id))
    if change.context:
        parts += (b"\x22", varint(len(change.context)), change.context)
    return b"".join(parts)


def decode_conf_change(data: bytes) -> ConfChange:
    """Decode a raftpb.ConfChange, or raise ValueError."""
    numbers = {1: 0, 2: 0, 3: 0}
    context = b""
    for number, value in fields(data):
        if isinstance(value, bytes):
            context = value
        elif number in numbers:
            numbers[number] = value
    return ConfChange(numbers[2], numbers[3], context, numbers[1])


def bootstrap_entries(members: Iterable[tuple[int, bytes]]) -> list[Entry]:
    """Return the initial log of a new cluster, which has one AddNode entry for each member.

    ``members`` contains a pair for each member: the member ID and the ``context`` of its ConfChange. The entries are
    sorted by member ID. All entries have term 1, and the first entry has index 1.
    """
    changes = [ConfChange(ConfChangeType.ADD_NODE, node_id, context) for node_id, context in sorted(members)]
    return [
        Entry(1, index, EntryType.CONF_CHANGE, encode_conf_change(change))
        for index, change in enumerate(changes, start=1)
    ]
