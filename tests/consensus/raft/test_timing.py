"""The number of ticks that Raft's timeouts take (docs/protocol/cluster.md#times).  An election timeout is 10 ticks."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pyetcd.consensus.raft import ConfState, HardState, Role
from pyetcd.errors import NoLeader
from tests.consensus.raft.cluster import Cluster
from tests.consensus.raft.extension import ClusterEngine, message, raftpb


def ticks_until(condition: Callable[[], bool], tick: Callable[[], object]) -> int:
    for count in range(1, 100):
        tick()
        if condition():
            return count
    raise AssertionError("the condition is still false after 99 ticks")


@pytest.mark.parametrize(("chance", "ticks"), [(lambda below: 0, 10), (lambda below: below - 1, 19)])
def test_follower_considers_a_silent_leader_lost_after_one_to_two_election_timeouts(
    chance: Callable[[int], int], ticks: int
) -> None:
    follower = ClusterEngine(1, HardState(), (), 0, applied_term=0, members=ConfState((1, 2, 3)), chance=chance)
    follower.step(message(raftpb.MsgHeartbeat, term=1))
    assert ticks_until(lambda: not follower.leader, follower.tick) == ticks


@pytest.mark.parametrize("pre_vote", [False, True])
def test_member_draws_a_new_election_timeout_when_an_outdated_candidate_starts_a_term(pre_vote):
    draw = 9
    follower = ClusterEngine(
        1, HardState(2, 0, 3), [], 3, applied_term=2, members=ConfState((1, 2, 3)), chance=lambda below: draw,
        pre_vote=pre_vote,
    )  # fmt: skip
    for term, draw in [(4, 2), (6, 7), (8, 0)]:
        follower.step(message(raftpb.MsgVote, term=term, index=1, logTerm=1))
        assert ticks_until(lambda: follower.role is Role.CANDIDATE, follower.tick) == 10 + draw
        while ready := follower.ready():
            follower.persisted(ready)


@pytest.mark.parametrize("phase", [0, 5, 9])
def test_a_leader_without_a_quorum_steps_down_after_one_to_two_election_timeouts(phase: int) -> None:
    cluster = Cluster(3)
    leader = cluster.elect(1).engine
    cluster.tick(10 + phase)
    assert ticks_until(lambda: leader.role is not Role.LEADER, leader.tick) == 20 - phase


def test_leadership_transfer_to_an_unreachable_member_is_abandoned_after_an_election_timeout() -> None:
    cluster = Cluster(3)
    leader = cluster.elect(1).engine
    cluster.cut_off = {2}
    leader.transfer_leader(2)

    def accepts_proposals() -> bool:
        try:
            leader.propose([(b"data", None)])
        except NoLeader:
            return False
        return True

    assert ticks_until(accepts_proposals, lambda: cluster.tick(1)) == 10


def test_follower_that_restarts_or_reconnects_does_not_change_the_leader_or_term() -> None:
    cluster = Cluster(3)
    term = cluster.elect(1).engine.term
    cluster.members[2].start()
    cluster.cut_off = {3}
    cluster.tick(50)
    cluster.cut_off = set()
    cluster.tick(5)
    assert {(member.engine.leader, member.engine.term) for member in cluster.members.values()} == {(1, term)}
