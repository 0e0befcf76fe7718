"""Compares a member's voters with those of its peers while it lists a learner. Verified members skip this."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable
from typing import TYPE_CHECKING

from pyetcd.errors import ConfigError
from pyetcd.server.datadir.membership_repair import record_dispute
from pyetcd.server.datadir.origin import DirectoryOrigin
from pyetcd.server.datadir.raft_members import format_ids
from pyetcd.state.cluster.membership import MemberInfo, Membership

if TYPE_CHECKING:
    from pyetcd.member.member import Member
    from pyetcd.server.peers.peer_requests import PeerRequests

POLL_SECONDS = 2.0
REMEDY = (
    "No data was discarded. Stop this member, and save its data with 'pyetcd snapshot save FILE --data-dir DIR'. Then "
    "replace the member, or pass --force-new-cluster to make its data the only copy. See 'Check a cluster that was "
    "migrated from etcd' in the upgrade notes"
)
POSSIBLE_DISPUTE = (
    "a peer lists learners of this member as voters. That is harmless if this member is lagging, or after 'etcdctl "
    "member update' for an etcd learner. Otherwise, see 'Check a cluster that was migrated from etcd' in the upgrade "
    "notes"
)


def disputed_learners(own: Membership, lists: Iterable[Iterable[MemberInfo]]) -> set[int]:
    """Return the learners of ``own`` that are voters in a peer's member list."""
    # Until a joining etcd has caught up, it lists everyone in --initial-cluster as a voter without client URLs.
    voters = {each.id for listed in lists for each in listed if each.client_urls and not each.is_learner}
    return voters & set(own.conf_state().learners)


def describe_dispute(ids: Iterable[int]) -> str:
    return (
        f"the members disagree about the voters: this member lists {format_ids(ids)} as learners, but a peer or a "
        f"Raft snapshot lists them as voters. {REMEDY}"
    )


async def unless_disputed(
    member: Member, peers: PeerRequests, to: int, pieces: AsyncIterator[bytes]
) -> AsyncIterator[bytes]:
    """Yield a snapshot for the peer ``to``, unless it would replace that peer's evidence against an only voter."""
    own = member.membership
    # A peer without client URLs may still have data, because imports from etcd 3.5.1 to 3.5.19 could lose those URLs.
    if own.conf_state().voters == (member.id,):
        if (listed := await peers.fetch_members(to)) is None:
            raise ConnectionAbortedError(f"member {to:x} did not return its member list. The snapshot will be retried")
        if disputed := disputed_learners(own, [listed]):
            raise ConnectionAbortedError(describe_dispute(disputed))
    async for piece in pieces:
        yield piece


async def watch_voters(member: Member, peers: PeerRequests, directory: str, origin: DirectoryOrigin) -> None:
    """Log disagreements. Raise ConfigError if an old import must stop, because it acts as the only voter."""
    reported: set[int] = set()
    while True:
        await peers.sleep(POLL_SECONDS)
        before = member.membership.conf_state()
        if not before.learners:
            continue
        disputed = disputed_learners(member.membership, (await peers.member_lists()).values())
        if not disputed:
            continue
        # The peer may only be ahead. The log of an only voter has every promotion, so this wait rules that out.
        last = member.engine.last_index
        await peers.sleep(POLL_SECONDS)
        if member.applied_index < last or member.membership.conf_state() != before:
            continue
        if before.voters == (member.id,) and origin is DirectoryOrigin.OLD_IMPORT:
            record_dispute(directory, disputed)
            raise ConfigError(describe_dispute(disputed))
        if disputed != reported:
            reported = disputed
            member.log.warn(POSSIBLE_DISPUTE, learners=format_ids(disputed))
