"""Proposals that the engine returns without sending them, and their deadlines."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from pyetcd.errors import DeadlineExceeded, Timeout
from pyetcd.member.latency_metrics import RequestTimings
from pyetcd.member.pending_proposals import PendingProposals
from pyetcd.member.proposal import LeaderProposal, Proposal
from pyetcd.pb import rpc_pb2 as rpc
from tests.member.stepped import SteppedLoop

TIMEOUT = 7.0


class Leaderless:
    """The pending proposals of a member that has no leader."""

    def __init__(self) -> None:
        self.loop = SteppedLoop()
        self.results: list[object] = []
        consensus: Any = SimpleNamespace(engine=SimpleNamespace(leader=0))
        self.pending = PendingProposals(consensus, self.loop, TIMEOUT, RequestTimings(0.1), lambda began: Timeout())
        self.pending.watch_deadlines()

    def sent(self, kind: type[Proposal] = Proposal) -> tuple[bytes, Proposal]:
        """Return a proposal that has left the queue."""
        proposal = kind("put", rpc.PutRequest(), self.results.append, self.loop.now() + TIMEOUT)
        self.pending.add(proposal)
        return b"", proposal


def test_unsent_proposal_is_not_retried_after_it_times_out() -> None:
    member = Leaderless()
    member.pending.add_undelivered([member.sent()])
    member.loop.advance(1)
    member.pending.requests.append(member.sent())
    member.loop.advance(TIMEOUT - 0.5)
    member.pending.retry_undelivered()
    assert len(member.pending.requests) == 1
    member.loop.advance(1)
    assert [type(result) for result in member.results] == [Timeout, DeadlineExceeded]
    assert member.pending.requests == []


def test_proposals_time_out_on_schedule_even_if_they_are_requeued_out_of_order() -> None:
    member = Leaderless()
    first, second = member.sent(), member.sent()
    member.pending.add_undelivered([second, first])
    member.pending.retry_undelivered()
    member.loop.advance(TIMEOUT)
    assert [type(result) for result in member.results] == [DeadlineExceeded] * 2
    assert member.pending.requests == []


def test_proposals_that_failed_in_a_leader_change_do_not_delay_a_shutdown() -> None:
    member = Leaderless()
    member.pending.requests.append(member.sent(LeaderProposal))
    member.pending.drop_leader_proposals()
    assert not member.pending
    member.pending.fail_lost([member.sent()[1]])
    assert not member.pending


def test_finished_proposals_behind_a_lost_proposal_do_not_count_against_the_limit():
    member = Leaderless()
    proposals = [member.sent()[1] for _ in range(20)]
    for proposal in proposals:
        proposal.size = 1000
        member.pending.size += 1000
    for proposal in proposals[1:]:
        member.pending.respond([(proposal, Timeout())])
    assert member.pending.size == 1000
    member.loop.advance(TIMEOUT)
    assert member.pending.size == 0 and len(member.results) == 20
