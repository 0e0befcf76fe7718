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
from contextlib import suppress
from itertools import count

from pyetcd.consensus.raft.conf_change import ConfChange, decode_conf_change, encode_conf_change
from pyetcd.consensus.raft.wal_records import Entry, EntryType, with_min_term
from pyetcd.errors import ConfigError, EtcdError
from pyetcd.member.applier import TERM
from pyetcd.pb import metadata_pb2 as metadata
from pyetcd.server.datadir.offline_wal import OfflineWal
from pyetcd.server.datadir.raft_members import detached, stored_membership
from pyetcd.state.cluster import membership_changes
from pyetcd.state.cluster.membership import MemberInfo, Membership
from pyetcd.state.mvcc.backend import Backend, Bucket
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.recovery import recover

_PEER_PORT = 2380  # etcd's default, for a member that is missing from its own cluster


def membership_after(members: Mapping[int, MemberInfo], removed: Iterable[int], entries: Iterable[Entry]) -> Membership:
    """Apply the membership changes in ``entries`` to ``members``, and return the resulting membership.

    Whether an addition is rejected can depend on --max-learners, so the result includes every added member. Removing
    a member that does not exist is harmless.
    """
    found = detached(members, removed)
    for change in (decode_conf_change(entry.data) for entry in entries if entry.type == EntryType.CONF_CHANGE):
        is_new = change.node_id not in found.members and change.node_id not in found.removed
        with suppress(EtcdError):
            if not is_new or change.type not in membership_changes.ADDING or membership_changes.is_promotion(change):
                membership_changes.check(found, change)
            membership_changes.apply(found, change)
    return found


def force_new_cluster(wal: str, backend: Backend, applied: int, files: FileOps) -> None:
    """Append membership changes to the WAL of a stopped member, so that all other members are removed.

    Raises:
        ConfigError: If the member was removed from its cluster.
        CorruptWal: If the WAL is corrupt, or does not continue from ``applied``, the database's last applied entry.
        WalLocked: If another process has the WAL open.
        DiskFailure: If the changes cannot be written.
        OSError: If a WAL file cannot be opened or read.
    """
    contents = recover(wal, applied, files)
    if contents.needs_bootstrap:
        return
    stored = stored_membership(backend)
    membership = membership_after(stored.members, stored.removed, contents.entries)
    own_id = metadata.Metadata.FromString(contents.metadata).NodeID
    state = with_min_term(contents.hard_state, int.from_bytes(backend.get(Bucket.META, TERM) or b"", "big"))
    entries = standalone_changes(membership, own_id, state.term, contents.last_index)
    # An interrupted run may have appended the changes without committing them.
    if entries or any(entry.type == EntryType.CONF_CHANGE and entry.index > state.commit for entry in contents.entries):
        last = contents.last_index + len(entries)
        writer = OfflineWal(contents, files)
        try:
            writer.append(entries, state)
            writer.append((), state._replace(commit=last))  # a separate write; see recovery.py
        finally:
            writer.close()


def standalone_changes(membership: Membership, own_id: int, term: int, index: int) -> list[Entry]:
    """Return the log entries that make the member ``own_id`` the only member of its cluster.

    The entries make ``own_id`` a voter before they remove the other members, because a cluster must always have a
    voter. The first entry has the index ``index`` + 1.

    Raises ConfigError if the member was removed from its cluster, because a removed ID cannot be added again.
    """
    if own_id in membership.removed:
        raise ConfigError(
            f"cannot use --force-new-cluster, because member {own_id:x} was removed from its cluster. Use the flag on "
            "another member, or restore a snapshot"
        )
    members, changes = membership.members, list[ConfChange]()
    if own_id not in members:
        taken = {url for member in members.values() for url in member.peer_urls}
        urls = (f"http://localhost:{port}" for port in count(_PEER_PORT))
        changes.append(
            membership_changes.addition(MemberInfo(own_id, (next(url for url in urls if url not in taken),)))
        )
    elif members[own_id].is_learner:
        changes.append(membership_changes.promotion(own_id))
    changes += [membership_changes.removal(other) for other in sorted(members) if other != own_id]
    return [
        Entry(term, at, EntryType.CONF_CHANGE, encode_conf_change(change))
        for at, change in enumerate(changes, start=index + 1)
    ]
