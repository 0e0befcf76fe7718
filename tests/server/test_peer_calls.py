"""Requests that a follower forwards to the leader, on a clock that the test controls."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from pyetcd.consensus.rafthttp import lease_batch
from pyetcd.consensus.rafthttp.http_client import HTTPResponse
from pyetcd.consensus.rafthttp.peer_client import MAX_CONNECTIONS
from pyetcd.errors import NoLeader, Timeout, TooManyRequests
from pyetcd.member.constructor_arguments import Limits
from pyetcd.member.peer_interface import Reply
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.peers import leader_requests
from pyetcd.server.peers.leader_requests import LeaderRequests


class Forwarder(LeaderRequests):
    """Forwards one request.  ``attempts`` has the receiver and the response of each attempt."""

    def __init__(self, leader: int, path: str = "/leases/internal") -> None:
        self.clock = Clock()
        self.member: Any = SimpleNamespace(leader=leader, limits=Limits(), soon=lambda action: action())
        self.attempts: list[tuple[int, Deferred[HTTPResponse]]] = []
        self.results: list[object] = []
        self.sent = []
        super().__init__(self.member, self.clock, self.request)
        self.cancel = self.post(path, b"", self.results.append)
        self.clock.advance(0)

    async def request(self, member, _method, path, body, _headers):
        self.sent.append((path, body))
        self.attempts.append((member, Deferred()))
        return await self.attempts[-1][1]

    def respond(self, status: int, body: bytes = b"") -> None:
        self.attempts[-1][1].callback(HTTPResponse(status, {}, body))
        self.clock.advance(0)

    def renew(self, *ids):
        for id in ids:
            self.post("/leases", rpc.LeaseKeepAliveRequest(ID=id).SerializeToString(), self.results.append)
        self.clock.advance(0)

    def elect(self, leader: int) -> None:
        self.member.leader = leader
        self.leader_changed()
        self.clock.advance(0.05)


def renewed(id, ttl):
    return Reply(200, rpc.LeaseKeepAliveResponse(ID=id, TTL=ttl).SerializeToString())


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
    assert [type(result) for result in forwarder.results] == [error]
    forwarder.clock.advance(0.05)
    assert not forwarder.clock.getDelayedCalls()


@pytest.mark.parametrize("old", [0, 1], ids=["no-leader", "paused-leader"])
def test_pending_renewal_is_forwarded_to_a_new_leader_immediately(old: int) -> None:
    forwarder = Forwarder(old, "/leases")
    forwarder.elect(2)
    forwarder.respond(200, lease_batch.encode([10]))
    assert forwarder.attempts[-1][0] == 2 and forwarder.results == [renewed(0, 10)]


def test_forwarded_learner_promotion_is_not_resent_after_a_leader_change() -> None:
    forwarder = Forwarder(1, "/members/promote/4")
    forwarder.elect(2)
    assert [leader for leader, _ in forwarder.attempts] == [1]


def test_renewal_that_the_leader_skips_in_a_batch_is_sent_again_by_itself():
    forwarder = Forwarder(1)
    forwarder.renew(-1, 2, 3)
    assert forwarder.sent[-1] == (lease_batch.PATH, lease_batch.encode([-1, 2, 3]))
    forwarder.respond(200, lease_batch.encode([10, 0, 30]))
    assert forwarder.results == [renewed(-1, 10), renewed(3, 30)]
    assert forwarder.sent[-1] == ("/leases", b"\x08\x02")


def test_leader_without_batch_support_gets_single_renewals_until_the_leader_changes():
    forwarder = Forwarder(1, "/leases")
    forwarder.respond(404, b"404 page not found\n")
    forwarder.renew(1)
    forwarder.elect(2)
    assert [path for path, _ in forwarder.sent] == [lease_batch.PATH, "/leases", "/leases", lease_batch.PATH]
    assert forwarder.results == []


def test_backlog_of_every_kind_leaves_connections_for_version_and_hash_checks():
    forwarder = Forwarder(1, "/leases")
    forwarder.renew(*range(1000))
    forwarder.respond(404)
    for path in ("/leases", "/leases/internal", "/members/promote/4") * 100:
        forwarder.post(path, b"", forwarder.results.append)
    forwarder.clock.advance(0)
    forwarder.clock.pump([0.1] * 30)
    assert sum(not response.called for _, response in forwarder.attempts) <= MAX_CONNECTIONS - 2


def test_full_queue_rejects_queries_before_renewals_and_a_cancellation_frees_space(monkeypatch):
    monkeypatch.setattr(leader_requests, "MAX_PENDING_BYTES", 3000)
    forwarder = Forwarder(0)
    forwarder.post("/leases/internal", b"", forwarder.results.append)
    forwarder.renew(1, 2)
    forwarder.cancel()
    forwarder.renew(3)
    forwarder.elect(1)
    assert [type(result) for result in forwarder.results] == [TooManyRequests] * 2
    assert forwarder.sent == [(lease_batch.PATH, lease_batch.encode([1, 3]))]


def test_renewals_that_the_leader_holds_do_not_block_later_renewals():
    forwarder = Forwarder(1, "/leases")
    forwarder.respond(404)
    forwarder.renew(*range(1, 101))
    assert len(forwarder.sent) < 30
    forwarder.clock.pump([0.1] * 5)
    assert forwarder.sent[-1] == ("/leases", rpc.LeaseKeepAliveRequest(ID=100).SerializeToString())


def test_queries_share_a_batch_and_a_skipped_query_is_sent_again_by_itself():
    forwarder = Forwarder(1, "/leases")
    for _ in range(3):
        forwarder.post("/leases/internal", b"", forwarder.results.append)
    forwarder.clock.advance(0)
    forwarder.respond(200, lease_batch.encode_responses([b"found", None, b""]))
    assert forwarder.results == [Reply(200, b"found"), Reply(404, b"")]
    assert [path for path, _ in forwarder.sent[1:]] == [lease_batch.TIME_TO_LIVE_PATH, "/leases/internal"]


def test_queries_to_a_distant_leader_without_batch_support_use_spare_connections():
    forwarder = Forwarder(1)
    forwarder.respond(404)
    for _ in range(100):
        forwarder.post("/leases/internal", b"", forwarder.results.append)
    forwarder.clock.pump([0.1] * 6)
    assert len(forwarder.sent) == 102


def test_many_renewals_of_missing_leases_are_answered_by_one_batch_of_queries():
    forwarder = Forwarder(1)
    forwarder.renew(*range(1, 101))
    forwarder.respond(200, lease_batch.encode([0] * 100))
    queries = lease_batch.encode([number for id in range(25, 101) for number in (id, 0)])
    _, response = forwarder.attempts[forwarder.sent.index((lease_batch.TIME_TO_LIVE_PATH, queries))]
    response.callback(HTTPResponse(200, {}, lease_batch.encode_responses([b""] * 75 + [b"found"])))
    forwarder.clock.pump([0.1] * 2)
    assert forwarder.results == [Reply(404, b"")] * 75
    assert forwarder.sent[-1] == ("/leases", rpc.LeaseKeepAliveRequest(ID=100).SerializeToString())
