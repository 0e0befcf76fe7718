"""Implements --force-new-cluster, which restarts one member as a single-node cluster after a loss of quorum.

Like etcd, this module appends membership changes that remove the other members, and marks those changes as committed
without waiting for a quorum.

The WAL may contain entries after its recorded commit index. What happens to those entries depends on which server wrote
the WAL:

- If etcd wrote the WAL, the entries are dropped (import_etcd.py).
- If pyetcd wrote the WAL, the entries are kept. A single pyetcd node acknowledges a write before it records the commit
  index, so the entries may contain writes that a client has seen succeed.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace

from pyetcd.consensus.raft.conf_change import ConfChange, ConfChangeType, decode_conf_change, encode_conf_change
from pyetcd.consensus.raft.wal_records import Entry, EntryType, with_min_term
from pyetcd.member.applier import TERM
from pyetcd.pb import metadata_pb2 as metadata
from pyetcd.server.datadir.offline_wal import OfflineWal
from pyetcd.state.cluster.membership import MemberInfo
from pyetcd.state.mvcc.backend import Backend, Bucket
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.recovery import recover

_PEER_URL = "http://localhost:2380"  # etcd's default, for a member that is missing from its own cluster


def members_after(members: Mapping[int, MemberInfo], entries: Iterable[Entry]) -> dict[int, MemberInfo]:
    """Apply the membership changes in ``entries`` to ``members``, and return the resulting members."""
    found = dict(members)
    for entry in entries:
        if entry.type == EntryType.CONF_CHANGE:
            _change(found, decode_conf_change(entry.data))
    return found


def _change(members: dict[int, MemberInfo], change: ConfChange) -> None:
    if change.type == ConfChangeType.REMOVE_NODE:
        members.pop(change.node_id, None)
    elif change.type != ConfChangeType.UPDATE_NODE:
        known = members.get(change.node_id) or MemberInfo.from_json(change.context)
        is_learner = change.type == ConfChangeType.ADD_LEARNER_NODE
        members[change.node_id] = replace(known, is_learner=is_learner)


def force_new_cluster(wal: str, backend: Backend, applied: int, files: FileOps) -> None:
    """Append membership changes to the WAL of a stopped member, so that all other members are removed.

    Raises:
        CorruptWal: If the WAL is corrupt, or does not continue from ``applied``, the database's last applied entry.
        WalLocked: If another process has the WAL open.
        DiskFailure: If the changes cannot be written.
        OSError: If a WAL file cannot be opened or read.
    """
    contents = recover(wal, applied, files)
    if contents.needs_bootstrap:
        return
    rows = backend.scan(Bucket.MEMBERS, b"", None)
    members = members_after({m.id: m for m in (MemberInfo.from_json(value) for _, value in rows)}, contents.entries)
    own_id = metadata.Metadata.FromString(contents.metadata).NodeID
    state = with_min_term(contents.hard_state, int.from_bytes(backend.get(Bucket.META, TERM) or b"", "big"))
    entries = standalone_changes(members, own_id, state.term, contents.last_index)
    if entries:
        writer = OfflineWal(contents, files)
        try:
            writer.append(entries, state)
            writer.append((), state._replace(commit=entries[-1].index))  # a separate write; see recovery.py
        finally:
            writer.close()


def standalone_changes(members: Iterable[int], own_id: int, term: int, index: int) -> list[Entry]:
    """Return the log entries that make the member ``own_id`` the only member of its cluster.

    The entries remove all other members, and add ``own_id`` if it is not a member. The first entry has the index
    ``index`` + 1.
    """
    ids = sorted(members)
    changes = [ConfChange(ConfChangeType.REMOVE_NODE, other) for other in ids if other != own_id]
    if own_id not in ids:
        changes.append(ConfChange(ConfChangeType.ADD_NODE, own_id, MemberInfo(own_id, (_PEER_URL,)).to_json()))
    return [
        Entry(term, at, EntryType.CONF_CHANGE, encode_conf_change(change))
        for at, change in enumerate(changes, start=index + 1)
    ]
