"""A point-in-time view of the cluster, and the pairs of old and new members. This module does no I/O."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

OLDER_RELEASES = ("3.5", "3.6")
"""The earlier versions that pyetcd members can emulate with --compat-release. Their real version is 3.7."""


@dataclass(frozen=True, slots=True)
class MemberView:
    """One entry of the member list, with its status.

    Attributes:
        name: The member's name, which is empty until its first start.
        is_healthy: Whether the member responded and reported that it has a leader.
        applied_index: The index of its last applied entry.
        quota: The storage quota in bytes, which is negative if it is disabled, or None if it is unknown.
    """

    id: int
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...] = ()
    is_learner: bool = False
    is_healthy: bool = False
    applied_index: int = 0
    version: str = ""
    size: int = 0
    quota: int | None = None

    @property
    def display_name(self) -> str:
        """The member's name, or its ID if it has no name yet."""
        return self.name or f"{self.id:x}"

    @property
    def reports_older_version(self) -> bool:
        """Whether the member reports an etcd version that is older than 3.7."""
        return self.version.rpartition(".")[0] in OLDER_RELEASES


@dataclass(frozen=True, slots=True)
class ClusterView:
    """The members of a cluster. ``leader`` is the leader's ID, or 0 if there is no leader."""

    cluster_id: int
    members: tuple[MemberView, ...]
    leader: int = 0

    @property
    def voters(self) -> list[MemberView]:
        return [each for each in self.members if not each.is_learner]

    @property
    def quota(self) -> int | None:
        """The most generous storage quota of any member, or None if no member reports its quota."""
        known = (each.quota for each in self.members if each.quota)
        return max(known, key=lambda quota: (quota < 0, quota), default=None)

    def by_id(self, id: int) -> MemberView | None:
        return next((each for each in self.members if each.id == id), None)

    def by_peer_urls(self, peer_urls: Iterable[str]) -> MemberView | None:
        """Return the member that has one of these peer URLs. Peer URLs are unique within a cluster."""
        wanted = set(peer_urls)
        return next((each for each in self.members if wanted & set(each.peer_urls)), None)

    def has_quorum_without(self, id: int) -> bool:
        """Return whether the healthy voters would be a quorum if member ``id`` were removed."""
        return is_quorum(each.is_healthy for each in self.voters if each.id != id)

    def has_quorum_with(self, id: int) -> bool:
        """Return whether the healthy voters would be a quorum if learner ``id`` were promoted."""
        return is_quorum(each.is_healthy for each in self.members if not each.is_learner or each.id == id)


@dataclass(frozen=True, slots=True)
class StoredMembers:
    """The membership in one member's database, from which a joining etcd 3.6 or later takes its own."""

    members: tuple[MemberView, ...]
    removed: frozenset[int] = frozenset()
    raft_learners: frozenset[int] = frozenset()


def is_quorum(healthy: Iterable[bool]) -> bool:
    """Return whether a majority of the voting members is healthy. ``healthy`` has one Boolean for each voter."""
    votes = list(healthy)
    return 2 * sum(votes) > len(votes)


@dataclass(frozen=True, slots=True)
class MemberAddress:
    """The name and URLs of a member.

    ``listen_urls`` has the URLs on which the member listens for clients, or is empty if those URLs are unknown. Clients
    can use listen URLs that the member list does not show. For example, kubeadm's API servers use 127.0.0.1.
    """

    name: str
    client_urls: tuple[str, ...]
    peer_urls: tuple[str, ...]
    listen_urls: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class MemberPair:
    """The plan and the progress of replacing one cluster member with another member.

    The "old" member is the member to remove, and the "new" member is the member that takes its place. In a migration,
    the old member runs etcd and the new member runs pyetcd. In a rollback, the old member runs pyetcd and the new
    member runs etcd.

    Attributes:
        leaver: The ID of the old member, or 0 if there was no member to remove when the pair was created. The ID stays
            set after the removal, so use ``has_left`` to check whether the old member is gone.
        old: The name and URLs of the old member, which a rollback needs in order to add that member back.
        joins: The name and URLs of the new member.
        stays: True if the new member does not have to be added, because it was already a voter when the pair was
            created. This happens in a rollback if the migration had not yet removed the etcd member.
        compared: Whether the new member's hash was verified to match the hashes of the other members.
        completes: Whether the user has asked to complete the migration. The new member must then be restarted, so that
            it stops emulating an older etcd version.
    """

    leaver: int
    old: MemberAddress
    joins: MemberAddress
    stays: bool = False
    compared: bool = False
    completes: bool = False

    def new_member(self, view: ClusterView) -> MemberView | None:
        """Return the new member if it is in the member list."""
        return view.by_peer_urls(self.joins.peer_urls)

    @property
    def is_idle(self) -> bool:
        """Whether this pair needs no work, because no member has to join or leave.

        For example, a rollback has nothing to undo for a pair that the migration had not reached.
        """
        return self.stays and not self.leaver

    def has_left(self, view: ClusterView) -> bool:
        return view.by_id(self.leaver) is None
