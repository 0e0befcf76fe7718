"""Requests that a follower forwards to the leader, on a clock that the test controls."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from pyetcd.consensus.rafthttp.http_client import HTTPResponse
from pyetcd.errors import NoLeader, Timeout
from pyetcd.log_interface import NO_LOG
from pyetcd.member.constructor_arguments import Limits
from pyetcd.member.peer_interface import Reply
from pyetcd.server.peers.peer_requests import PeerClient


class Forwarder(PeerClient):
    """Forwards one request.  ``attempts`` has the receiver and the response of each attempt."""

    def __init__(self, leader: int, path: str = "/leases") -> None:
        self.clock = Clock()
        self.member: Any = SimpleNamespace(leader=leader, limits=Limits())
        self.attempts: list[tuple[int, Deferred[HTTPResponse]]] = []
        self.results: list[object] = []
        super().__init__(self.member, SimpleNamespace(reactor=self.clock), 1.0, NO_LOG)  # type: ignore[arg-type]
        self.post_to_leader(path, b"", self.results.append)
        self.clock.advance(0)

    async def request(self, member: int, *_: Any) -> HTTPResponse:  # type: ignore[override]
        self.attempts.append((member, Deferred()))
        return await self.attempts[-1][1]

    def respond(self, status: int) -> None:
        self.attempts[-1][1].callback(HTTPResponse(status, {}))

    def elect(self, leader: int) -> None:
        self.member.leader = leader
        self.leader_changed()
        self.clock.advance(0.05)


def test_forwarded_request_is_retried_until_it_gets_a_non_retryable_response() -> None:
    forwarder = Forwarder(leader=1)
    for status in (400, 408, 500, 404):
        assert forwarder.results == []
        forwarder.respond(status)
        forwarder.clock.advance(0.05)
    assert forwarder.results == [Reply(404, b"")] and len(forwarder.attempts) == 4


@pytest.mark.parametrize(("leader", "error"), [(0, NoLeader), (1, Timeout)])
def test_a_request_without_a_response_fails_after_the_request_timeout(leader: int, error: type) -> None:
    forwarder = Forwarder(leader)
    forwarder.clock.pump([0.5] * 13)
    assert forwarder.results == []
    forwarder.clock.advance(0.5)
    assert [type(result) for result in forwarder.results] == [error] and not forwarder.clock.getDelayedCalls()


@pytest.mark.parametrize("old", [0, 1], ids=["no-leader", "paused-leader"])
def test_pending_renewal_is_forwarded_to_a_new_leader_immediately(old: int) -> None:
    forwarder = Forwarder(old)
    forwarder.elect(2)
    forwarder.respond(200)
    assert forwarder.attempts[-1][0] == 2 and forwarder.results == [Reply(200, b"")]


def test_forwarded_learner_promotion_is_not_resent_after_a_leader_change() -> None:
    forwarder = Forwarder(1, "/members/promote/4")
    forwarder.elect(2)
    assert [leader for leader, _ in forwarder.attempts] == [1]
