"""The reader of etcd's membership, for imports, received snapshots and ``pyetcd check``.

Raft's snapshot and log decide who is a member and who votes. The database's copy can be wrong in every field
(docs/protocol/files.md#copies-of-the-membership).
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import NamedTuple

from pyetcd.base.cluster_version import ClusterVersion, parse_stored
from pyetcd.consensus.raft.conf_change import ConfChange, decode_conf_change
from pyetcd.consensus.raft.wal_records import ConfState, Entry, EntryType
from pyetcd.errors import EtcdError
from pyetcd.member.applier import CONF_STATE
from pyetcd.state.apply import entry_codec
from pyetcd.state.apply.v2_requests import FIRST_BYTE, translate_entry
from pyetcd.state.cluster import membership_changes
from pyetcd.state.cluster.membership import REMOVED, MemberInfo, Membership, member_key
from pyetcd.state.cluster.v2_store import read_v2_members
from pyetcd.state.mvcc.backend import Backend, Bucket
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.storage.snap_files import decode_snap
from pyetcd.storage.wal_reader import CorruptWal, SnapshotRecord

FIRST_WITHOUT_V2 = ClusterVersion(3, 6)
KEY_WRITES = (entry_codec.TAGS["put"], entry_codec.TAGS["txn"])
"""Prefixes of the entries that fill most of a log, which can have gigabytes, but never affect the membership."""
_ATTRIBUTES, _VERSION = "cluster_member_attr_set", "cluster_version_set"


class RaftSnapshot(NamedTuple):
    record: SnapshotRecord
    data: bytes = b""  # etcd's v2 store


EMPTY_LOG = RaftSnapshot(SnapshotRecord(0, 0, ConfState()))


def saved_snapshots(directory: str) -> Iterator[RaftSnapshot]:
    """Yield the readable .snap files in ``directory``, newest first."""
    for name in sorted(os.listdir(directory), reverse=True):
        if name.endswith(".snap"):
            try:
                with open(os.path.join(directory, name), "rb") as file:
                    yield RaftSnapshot(*decode_snap(file.read(), name))
            except CorruptWal:
                continue


def detached(members: Mapping[int, MemberInfo], removed: Iterable[int], version: str = "") -> Membership:
    """Return a membership whose changes are not stored anywhere."""
    return Membership(MemoryBackend(), 0, 1, False, dict(members), set(removed), version)


def stored_membership(backend: Backend) -> Membership:
    """Return a detached copy of the membership in a database."""
    stored = Membership(backend, 0)
    stored.load()
    return detached(stored.members, stored.removed, stored.version)


def uses_v2_store(version: str) -> bool:
    """Return whether etcd can read its v2 store at this cluster version, which is "" until the first election."""
    return not version or parse_stored(version) < FIRST_WITHOUT_V2


def read_membership(stored: Membership, snapshot: RaftSnapshot, entries: Iterable[Entry] = ()) -> Membership:
    """Return the membership after ``snapshot`` and the ``entries`` that follow it.

    ``stored`` is the database's copy as of the last entry. A member of which no copy has a record gets no URLs, but
    still counts for the quorum. Raises ValueError if the snapshot's data or an entry is malformed.
    """
    raft = snapshot.record.conf_state or ConfState()
    v2 = read_v2_members(snapshot.data)
    has_only_ids = v2 is None and snapshot.record.index > 0
    # The database has later URLs than the snapshot, and they must not conflict with an addition in between.
    records = stored.members | v2.members if v2 else {}
    members = {
        id: replace(records.get(id) or MemberInfo(id, ()), is_learner=id in raft.learners)
        for id in (*raft.voters, *raft.learners)
    }
    found = detached(members, v2.removed - members.keys() if v2 else (), v2.version if v2 else "")
    if has_only_ids:
        found.version = stored.version
        # Without the earlier URLs, only the database shows which additions were rejected as duplicates.
        entries = [each for each in entries if not (new := added_member(each)) or is_recorded(new, stored)]
    replay(found, entries, stored)
    if has_only_ids or not uses_v2_store(found.version):
        found.removed = (found.removed | stored.removed) - found.members.keys()
        for id in found.members.keys() & stored.members.keys():
            found.add(replace(stored.members[id], is_learner=found.members[id].is_learner))
    return found


def added_member(entry: Entry) -> MemberInfo | None:
    """Return the member that ``entry`` proposes to add, if any."""
    if entry.type != EntryType.CONF_CHANGE:
        return None
    change = decode_conf_change(entry.data)
    is_addition = change.type in membership_changes.ADDING and not membership_changes.is_promotion(change)
    return MemberInfo.from_json(change.context) if is_addition else None


def is_recorded(added: MemberInfo, stored: Membership) -> bool:
    """Return whether the database shows that its member accepted the addition of ``added``."""
    # Two requests for one URL get the same ID within a second, but a voter never becomes a learner.
    now = stored.members.get(added.id)
    return (added.is_learner or not now.is_learner) if now else added.id in stored.removed


def replay(membership: Membership, entries: Iterable[Entry], stored: Membership) -> None:
    """Apply to ``membership`` the entries that the cluster accepted. ``stored`` is the database's copy after them."""
    for entry in entries:
        if entry.type == EntryType.CONF_CHANGE:
            change = decode_conf_change(entry.data)
            if _was_accepted(membership, change, stored):
                membership_changes.apply(membership, change)
            continue
        data = entry.data if entry.data[:1] >= FIRST_BYTE else translate_entry(entry).data
        if entry_codec.TAGS[_ATTRIBUTES] in data or entry_codec.TAGS[_VERSION] in data:
            field, request, _ = entry_codec.decode(data)
            if field == _VERSION:
                membership.set_version(request.ver)
            elif field == _ATTRIBUTES:
                published = request.member_attributes
                membership.set_attributes(request.member_ID, published.name, published.client_urls)


def _was_accepted(membership: Membership, change: ConfChange, stored: Membership) -> bool:
    # The log does not record --max-learners, but every release stores the learners that it accepts.
    is_stored = change.node_id in stored.members or change.node_id in stored.removed
    limit = len(membership.members) + 1 if is_stored else 1
    try:
        membership_changes.check(replace(membership, max_learners=limit), change)
    except EtcdError:
        return False
    return True


def is_same_membership(one: Membership, other: Membership) -> bool:
    """Return whether both have the same members, and neither lists one of them as removed."""
    return one.members == other.members and one.members.keys().isdisjoint(one.removed | other.removed)


def store_membership(backend: Backend, membership: Membership) -> None:
    """Replace the database's members, removed IDs and Raft configuration. The caller must commit."""
    for bucket in (Bucket.MEMBERS, Bucket.MEMBERS_REMOVED):
        for key, _ in list(backend.scan(bucket, b"", None)):
            backend.delete(bucket, key)
    for member in membership.sorted():
        backend.put(Bucket.MEMBERS, member_key(member.id), member.to_json())
    for id in sorted(membership.removed):
        backend.put(Bucket.MEMBERS_REMOVED, member_key(id), REMOVED)
    if backend.get(Bucket.META, CONF_STATE) is not None:
        backend.put(Bucket.META, CONF_STATE, membership.conf_state_json())


def format_ids(ids: Iterable[int]) -> str:
    return ", ".join(f"{id:x}" for id in sorted(ids))
