"""Stores members and cluster versions in the buckets ``members``, ``members_removed`` and ``cluster``.

The stored records, including the downgrade state, have etcd's format (docs/protocol/files.md#buckets). The member list
has the same fields and order as in etcd's responses (docs/protocol/membership.md#messages). Member IDs and cluster IDs
are generated in operations/config/initial_cluster.py.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Final

from pyetcd.base.cluster_version import NO_DOWNGRADE, Downgrade
from pyetcd.consensus.raft.wal_records import ConfState
from pyetcd.go_compat.json import go_json
from pyetcd.state.mvcc.backend import Backend, Bucket

CLUSTER_VERSION_KEY: Final = b"clusterVersion"
DOWNGRADE_KEY: Final = b"downgrade"
REMOVED: Final = b"removed"


@dataclass(frozen=True, slots=True)
class MemberInfo:
    """A member of the cluster.

    ``name`` and ``client_urls`` are empty until the member has started for the first time.
    """

    id: int
    peer_urls: tuple[str, ...]
    name: str = ""
    client_urls: tuple[str, ...] = ()
    is_learner: bool = False

    def to_json(self) -> bytes:
        """Encode the member as etcd's compact JSON, in etcd's field order.

        Empty fields are omitted, except that an empty peerURLs is written as null.
        """
        fields: dict[str, object] = {"id": self.id, "peerURLs": list(self.peer_urls) or None}
        if self.is_learner:
            fields["isLearner"] = True
        if self.name:
            fields["name"] = self.name
        if self.client_urls:
            fields["clientURLs"] = list(self.client_urls)
        return go_json(fields)

    @classmethod
    def from_json(cls, data: bytes) -> MemberInfo:
        """Decode a member that to_json() has encoded. Raises ValueError for any other data."""
        fields = json.loads(data)
        return cls(
            id=fields["id"],
            peer_urls=tuple(fields.get("peerURLs") or ()),
            name=fields.get("name", ""),
            client_urls=tuple(fields.get("clientURLs") or ()),
            is_learner=fields.get("isLearner", False),
        )


def member_key(member_id: int) -> bytes:
    """Return the bucket key of a member: its ID in lowercase hex without padding."""
    return f"{member_id:x}".encode()


@dataclass(slots=True)
class Membership:
    """The cluster's membership: the current members, the IDs of removed members, and the cluster version.

    Every change is written to the backend.
    """

    backend: Backend
    cluster_id: int
    max_learners: int = 1
    single_voter_only: bool = True  # the Raft engine does not support a second voter
    members: dict[int, MemberInfo] = field(default_factory=dict)
    removed: set[int] = field(default_factory=set)
    version: str = ""
    downgrade: Downgrade = NO_DOWNGRADE

    def load(self) -> None:
        """Load the members, the removed IDs and the versions from the backend after a restart."""
        rows = self.backend.scan(Bucket.MEMBERS, b"", None)
        self.members = {m.id: m for m in [MemberInfo.from_json(value) for _, value in rows]}
        self.removed = {int(key, 16) for key, _ in self.backend.scan(Bucket.MEMBERS_REMOVED, b"", None)}
        self.version = (self.backend.get(Bucket.CLUSTER, CLUSTER_VERSION_KEY) or b"").decode()
        downgrade = self.backend.get(Bucket.CLUSTER, DOWNGRADE_KEY)
        self.downgrade = NO_DOWNGRADE if downgrade is None else Downgrade.from_json(downgrade)

    def add(self, member: MemberInfo) -> None:
        """Add a member."""
        self._save(member)

    def remove(self, member_id: int) -> None:
        """Remove a member and record its ID as removed."""
        del self.members[member_id]
        self.removed.add(member_id)
        self.backend.delete(Bucket.MEMBERS, member_key(member_id))
        self.backend.put(Bucket.MEMBERS_REMOVED, member_key(member_id), REMOVED)

    def promote(self, member_id: int) -> None:
        """Promote a learner to a voting member."""
        self._save(replace(self.members[member_id], is_learner=False))

    def set_peer_urls(self, member_id: int, peer_urls: tuple[str, ...]) -> None:
        """Replace a member's peer URLs."""
        self._save(replace(self.members[member_id], peer_urls=peer_urls))

    def set_attributes(self, member_id: int, name: str, client_urls: Iterable[str]) -> None:
        """Set the name and the client URLs that a member publishes when it starts.

        IDs of removed members are ignored.
        """
        member = self.members.get(member_id)
        if member is not None:
            self._save(replace(member, name=name, client_urls=tuple(client_urls)))

    def set_version(self, version: str) -> None:
        """Set the version the cluster has agreed on, such as ``3.7.0``."""
        self.version = version
        self.backend.put(Bucket.CLUSTER, CLUSTER_VERSION_KEY, version.encode())

    def set_downgrade(self, downgrade: Downgrade) -> None:
        """Record that a downgrade was enabled or canceled."""
        self.downgrade = downgrade
        self.backend.put(Bucket.CLUSTER, DOWNGRADE_KEY, downgrade.to_json())

    def sorted(self) -> list[MemberInfo]:
        """Return all members by ascending ID (the order of MemberList)."""
        return [self.members[i] for i in sorted(self.members)]

    def conf_state(self) -> ConfState:
        """Return the IDs of voters and of learners."""
        members = self.sorted()
        return ConfState(
            voters=tuple(m.id for m in members if not m.is_learner),
            learners=tuple(m.id for m in members if m.is_learner),
        )

    def conf_state_json(self) -> bytes:
        """Encode the voters and learners as JSON, to be stored under the key ``confState`` in the meta bucket."""
        now = self.conf_state()
        learners = {"learners": list(now.learners)} if now.learners else {}
        return go_json({"voters": list(now.voters), **learners, "auto_leave": False})

    def _save(self, member: MemberInfo) -> None:
        self.members[member.id] = member
        self.backend.put(Bucket.MEMBERS, member_key(member.id), member.to_json())
