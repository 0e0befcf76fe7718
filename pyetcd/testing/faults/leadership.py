"""Injects leader failures.

A single-node server acts as if it had lost its quorum. In a multi-node cluster, the member is instead partitioned from
its peers.
"""

from __future__ import annotations

import asyncio
from typing import Any, cast

from pyetcd.consensus.raft.engine import Role
from pyetcd.consensus.raft.single_node_engine import SingleNodeEngine
from pyetcd.errors import NotLeader, Timeout
from pyetcd.member.linearizable_reads import PendingReads
from pyetcd.testing.embedded_member import POLL_SECONDS, EmbeddedMember


async def lose_leader(embedded: EmbeddedMember) -> None:
    """Simulate the loss of the leader, so that reads and writes block.

    A request that requires a leader (with the ``hasleader`` header) fails immediately instead of blocking.
    """
    if embedded.server.peers is None:
        await _step_down(embedded)
    else:
        await _partition(embedded)


async def restore_leader(embedded: EmbeddedMember) -> None:
    """End the simulated loss of the leader.

    In a multi-node cluster, the member is reconnected to its peers. In a single-node cluster, the member becomes the
    leader immediately, and the reads that were waiting for a leader fail with ``leader changed``.
    """
    if embedded.server.peers is None:
        embedded.parts.member.engine.campaign()
        await _wait_for_leader_change(embedded)
    else:
        for method in ("send", "received"):
            vars(embedded.server.peers).pop(method, None)  # a member that has restarted is no longer partitioned


async def change_leader(embedded: EmbeddedMember) -> None:
    """Start a new Raft term by transferring leadership to another member.

    In a single-node cluster, the only member steps down and is elected again. Raises NotLeader if this member is not
    the leader, and Timeout if no new leader is elected in time.
    """
    member = embedded.parts.member
    if not member.is_leader:
        raise NotLeader
    if embedded.server.peers is None:
        await lose_leader(embedded)
        await restore_leader(embedded)
        return
    term = member.engine.term
    others = [id for id, info in member.membership.members.items() if id != member.id and not info.is_learner]
    member.transfer_leader(max(others, key=member.peers.active_for))
    try:
        async with asyncio.timeout(member.limits.request_timeout):
            while member.engine.term == term or not member.leader:
                await asyncio.sleep(POLL_SECONDS)
    except TimeoutError:
        raise Timeout from None


async def _step_down(embedded: EmbeddedMember) -> None:
    member = embedded.parts.member
    engine = cast(SingleNodeEngine, member.engine)
    if member.reads is None:
        member.reads = PendingReads(member.consensus, member.loop, member.limits.request_timeout, embedded.parts.log)
    engine.role, engine.leader = Role.FOLLOWER, 0
    await _wait_for_leader_change(embedded)


async def _wait_for_leader_change(embedded: EmbeddedMember) -> None:
    """Wait until the member has processed the leader change, and then notify the server's other components."""
    member = embedded.parts.member
    member.tick()
    while member.leader != member.engine.leader or member.engine.role is Role.CANDIDATE:
        await asyncio.sleep(0)
    embedded.server.leader_changed()


async def _partition(embedded: EmbeddedMember) -> None:
    """Cut the member off from its peers, and return once the member has noticed that there is no leader.

    The function advances the Raft clock itself, so that the caller does not wait for an election timeout.
    """
    peers: Any = embedded.server.peers
    peers.send = peers.received = lambda *_: None
    member = embedded.parts.member
    while member.leader:
        member.tick()
        await asyncio.sleep(0)
