"""Determines the Raft membership of an etcd data directory.

The member list in a database from etcd 3.5 is unreliable, because it may include members that were removed long ago.
etcd 3.5 and earlier ignore that list, and read the membership from the snapshot file and the later WAL entries. This
module does the same.
"""

from __future__ import annotations

import os
from collections.abc import Iterable

from pyetcd.consensus.raft.conf_change import ConfChangeType, decode_conf_change
from pyetcd.consensus.raft.wal_records import ConfState, Entry, EntryType
from pyetcd.state.cluster.membership_changes import ADDING
from pyetcd.storage.snap_files import decode_snap
from pyetcd.storage.wal_reader import CorruptWal, SnapshotRecord


def newest_snapshot(directory: str, applied: int) -> SnapshotRecord:
    """Return the index, term and membership of the newest readable .snap file whose index is at most ``applied``.

    If there is no such file, the result has index 0.
    """
    found = SnapshotRecord(0, 0, ConfState())
    for name in os.listdir(directory):
        if name.endswith(".snap"):
            try:
                with open(os.path.join(directory, name), "rb") as file:
                    snapshot, _ = decode_snap(file.read(), name)
            except CorruptWal:
                continue
            if found.index < snapshot.index <= applied:
                found = snapshot
    return found


def members_at(snapshot: SnapshotRecord, entries: Iterable[Entry], applied: int) -> set[int]:
    """Return the IDs of the members at the log index ``applied``. ``entries`` are the entries after the snapshot.

    This function cannot tell which membership changes the cluster rejected, so it applies all of them. The result may
    therefore include a member that was never added.
    """
    members = snapshot.conf_state or ConfState()
    ids = {*members.voters, *members.learners}
    for entry in entries:
        if entry.type == EntryType.CONF_CHANGE and entry.index <= applied:
            change = decode_conf_change(entry.data)
            if change.type in ADDING:
                ids.add(change.node_id)
            elif change.type == ConfChangeType.REMOVE_NODE:
                ids.discard(change.node_id)
    return ids
