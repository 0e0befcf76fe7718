"""Lease requests in a cluster: a leader that is behind, followers, and the endpoints between members."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import repeat
from typing import Any

import pytest

from pyetcd.api.http.response_writer import Request, Response
from pyetcd.api.rpc.lease import FORWARDED_PER_STREAM, MAX_QUEUED_RENEWALS, SHARED_FORWARDED
from pyetcd.consensus.rafthttp import lease_batch
from pyetcd.member.peer_interface import Reply
from pyetcd.pb import lease_pb2
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply.result import ApplyResult
from pyetcd.transport.http2.grpc_method import Code
from tests.api.rpc.recorded_call import RecordedCall
from tests.member.stepped_cluster import TICK, Node, SteppedCluster, ttls

LEASE = 2
RENEW = rpc.LeaseKeepAliveRequest(ID=LEASE).SerializeToString()
TIME_TO_LIVE = lease_pb2.LeaseInternalRequest(
    LeaseTimeToLiveRequest=rpc.LeaseTimeToLiveRequest(ID=LEASE, keys=True)
).SerializeToString()


class SlowApplier:
    """Blocks one member from applying committed entries, as a very large entry does."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._resume_with(repeat(None))

    def finish(self) -> None:
        self._resume_with(iter(()))
        self._node.member.schedule_work(self._node.member.applier._next_slices)

    def _resume_with(self, slices: Iterator[None]) -> None:
        self._node.member.applier._slices = slices


def granted_while_the_leader_is_behind() -> tuple[SteppedCluster, SlowApplier]:
    cluster = SteppedCluster()
    slow = SlowApplier(cluster.first)
    results = cluster.second.grant(LEASE, 60)
    cluster.run(TICK)
    assert isinstance(results[0], ApplyResult) and LEASE not in cluster.first.member.lessor
    return cluster, slow


def post(node: Node, path: str, body: bytes) -> list[Response]:
    responses: list[Response] = []
    node.serve_peer(path, body, responses.append)
    node.cluster.settle()
    return responses


def outcome(responses: list[Response]) -> tuple[int, bytes]:
    [response] = responses
    return response.code, response.body


@pytest.mark.parametrize("member", [1, 2], ids=["leader", "follower"])
def test_a_lease_is_not_reported_missing_before_its_grant_is_applied(member: int) -> None:
    cluster, slow = granted_while_the_leader_is_behind()
    renewal, query = cluster.nodes[member].renew(LEASE), cluster.nodes[member].time_to_live(LEASE)
    cluster.run(2)
    assert ttls(renewal) == ttls(query) == []
    slow.finish()
    cluster.settle()
    assert ttls(renewal) == [60] and ttls(query) == [59]


def test_lease_requests_time_out_if_the_leader_does_not_apply_its_committed_entries_in_time() -> None:
    cluster, _ = granted_while_the_leader_is_behind()
    leader = cluster.first
    calls = (leader.renew(LEASE), leader.time_to_live(LEASE))
    forwarded = (post(leader, "/leases", RENEW), post(leader, "/leases/internal", TIME_TO_LIVE))
    cluster.run(7.1)
    text = "etcdserver: request timed out, waiting for the applied index took too long"
    assert [call.status for call in calls] == [(Code.UNAVAILABLE, text)] * 2
    assert (
        list(map(outcome, forwarded)) == [(408, b"waiting for node to catch up its applied index has timed out\n")] * 2
    )


def test_existing_lease_is_renewed_immediately_while_the_leader_has_unapplied_entries() -> None:
    cluster = SteppedCluster()
    cluster.grant(LEASE, 60)
    SlowApplier(cluster.first)
    cluster.second.grant(LEASE + 1, 60)
    cluster.run(1)
    assert ttls(cluster.first.renew(LEASE)) == [60]
    assert outcome(post(cluster.first, "/leases", RENEW))[0] == 200


def test_renewal_through_a_follower_waits_for_the_leader_to_apply_a_pending_revocation() -> None:
    cluster = SteppedCluster()
    cluster.grant(LEASE, 60)
    cluster.grant(LEASE + 1, 60)
    slow = SlowApplier(cluster.first)
    results = cluster.second.propose("lease_revoke", rpc.LeaseRevokeRequest(ID=LEASE))
    cluster.run(2 * TICK)
    assert isinstance(results[0], ApplyResult)
    revoked, other = cluster.second.renew(LEASE), cluster.second.renew(LEASE + 1)
    cluster.run(1)
    assert (ttls(revoked), ttls(other)) == ([], [60])
    slow.finish()
    cluster.run(TICK)
    assert ttls(revoked) == [0]


def test_lease_does_not_expire_while_its_renewal_is_queued_behind_a_renewal_of_an_unknown_lease() -> None:
    cluster = SteppedCluster()
    cluster.grant(LEASE, 2)
    slow = SlowApplier(cluster.first)
    cluster.second.grant(LEASE + 1, 60)
    cluster.run(TICK)
    call = cluster.first.renew(99, LEASE)
    cluster.run(4)
    slow.finish()
    cluster.run(1)
    assert ttls(call) == [0, 2] and LEASE in cluster.first.member.lessor


def test_former_leader_can_renew_and_query_a_lease_that_the_new_leader_granted() -> None:
    cluster = SteppedCluster()
    cluster.grant(LEASE + 1, 60)
    cluster.isolated = {1}
    for node in (cluster.second, cluster.third):
        node.member.peer_exited(1)
    cluster.successor().grant(LEASE, 60)
    cluster.settle()
    old = cluster.first
    assert old.member.leadership.confirmed_until > cluster.time
    renewal, query = old.renew(LEASE), old.time_to_live(LEASE)
    cluster.isolated = set()
    cluster.run(1)
    assert ttls(renewal) == [60] and ttls(query) == [59]


def test_follower_puts_its_own_member_id_in_lease_responses() -> None:
    """The follower also lists leases without contacting the leader."""
    cluster = SteppedCluster()
    cluster.grant(LEASE, 60)
    follower = cluster.third
    renewal, query = follower.renew(LEASE, 99), follower.time_to_live(99)
    cluster.settle()
    assert ttls(renewal) == [60, 0] and ttls(query) == [-1]
    assert {response.header.member_id for response in (*renewal.sent, *query.sent)} == {3}
    cluster.isolated = {3}
    listed: Any = RecordedCall(rpc.LeaseLeasesResponse)
    follower.leases.leases(listed, b"")
    assert [lease.ID for lease in listed.sent[0].leases] == [LEASE]


def test_a_forwarded_renewal_of_an_expired_lease_waits_for_the_revocation() -> None:
    cluster = SteppedCluster()
    cluster.grant(LEASE, 2)
    slow = SlowApplier(cluster.first)
    cluster.run(3)
    responses = post(cluster.first, "/leases", RENEW)
    assert responses == []
    slow.finish()
    cluster.settle()
    assert outcome(responses) == (404, b"lease not found\n")


def test_peer_lease_endpoints_return_the_same_protobuf_messages_as_etcd() -> None:
    cluster = SteppedCluster()
    cluster.grant(LEASE, 60)
    cluster.first.propose("put", rpc.PutRequest(key=b"l2", lease=LEASE))
    cluster.settle()
    assert (RENEW.hex(), TIME_TO_LIVE.hex()) == ("0802", "0a0408021001")
    [renewed], [found] = post(cluster.first, "/leases", RENEW), post(cluster.first, "/leases/internal", TIME_TO_LIVE)
    assert (renewed.body.hex(), found.body.hex()) == ("1002183c", "0a0c0a001002183b203c2a026c32")
    assert renewed.headers == found.headers == {"Content-Type": "application/protobuf"}


def test_peer_lease_endpoints_return_the_same_errors_as_etcd() -> None:
    cluster = SteppedCluster()
    leader, follower = cluster.first, cluster.second
    for path, body, code in (("/leases", RENEW, 400), ("/leases/internal", TIME_TO_LIVE, 500)):
        assert outcome(post(leader, path, b"\xff")) == (400, b"error unmarshalling request\n")
        assert outcome(post(leader, path, body)) == outcome(post(leader, path, b"")) == (404, b"lease not found\n")
        assert outcome(post(follower, path, body)) == (code, b"not a primary lessor\n")
    for handler in (leader.peer_port.renew, leader.peer_port.time_to_live):
        responses: list[Response] = []
        handler(Request("GET", "/leases"), responses.append)
        handler(Request("POST", "/leases", body=None), responses.append)  # larger than the limit
        assert [(response.code, response.body) for response in responses] == [
            (405, b"Method Not Allowed\n"),
            (413, b"request body too large\n"),
        ]


def follower_with_held_requests():
    """Return a follower, and a list with the callback of each forwarded request that has not been canceled."""
    node, held = SteppedCluster().second, []

    def post_to_leader(_path, _body, on_response):
        held.append(on_response)
        return lambda: held.remove(on_response)

    node.member.peers.post_to_leader = post_to_leader
    return node, held


def test_follower_forwards_the_renewals_of_one_stream_concurrently_and_responds_in_order():
    node, held = follower_with_held_requests()
    ids = [1, *range(1, SHARED_FORWARDED + 50)]
    call = node.renew(*ids)
    assert len(held) == SHARED_FORWARDED
    node.renew(*range(1, 300))
    assert len(held) == SHARED_FORWARDED + FORWARDED_PER_STREAM
    while held:
        held.pop()(Reply(404, b""))
    assert [response.ID for response in call.sent] == ids and node.leases.queued_renewals == 0


def test_canceled_lease_requests_leave_the_queues():
    node, held = follower_with_held_requests()
    for call in (node.renew(1, 2, 2), node.time_to_live(1)):
        assert held
        call.on_cancel()
    assert not held and node.leases.queued_renewals == node.leases.started_renewals == 0


def test_full_renewal_queue_ends_only_a_stream_with_a_long_backlog():
    node, _ = follower_with_held_requests()
    node.leases.queued_renewals = MAX_QUEUED_RENEWALS
    node.leases.started_renewals = SHARED_FORWARDED
    assert [node.renew(*[1] * (FORWARDED_PER_STREAM + backlog)).open for backlog in (3, 100)] == [True, False]


def post_batch(node, *ids):
    responses = []
    node.peer_port.renew_batch(Request("POST", lease_batch.PATH, body=lease_batch.encode(ids)), responses.append)
    node.cluster.settle()
    return responses


def test_batch_skips_missing_leases_and_leases_with_a_committed_revocation():
    cluster = SteppedCluster()
    cluster.grant(1, 60)
    cluster.grant(2, 60)
    SlowApplier(cluster.first)
    cluster.second.propose("lease_revoke", rpc.LeaseRevokeRequest(ID=2))
    cluster.run(TICK)
    assert outcome(post_batch(cluster.first, 1, 2, 3)) == (200, lease_batch.encode([60, 0, 0]))


def test_batch_is_not_acknowledged_by_a_follower_or_a_deposed_leader():
    cluster = SteppedCluster()
    cluster.grant(1, 60)
    assert outcome(post_batch(cluster.second, 1))[0] == 500
    cluster.isolated.add(1)
    cluster.first.is_paused = True
    cluster.successor()
    cluster.run(5)
    cluster.first.is_paused = False
    responses = post_batch(cluster.first, 1)
    cluster.run_until(lambda: responses)
    assert outcome(responses)[0] == 500


def test_batch_of_queries_skips_further_key_lists_once_its_response_is_large(monkeypatch):
    monkeypatch.setattr("pyetcd.api.http.peer_port._BATCH_KEYS", 0)
    cluster, responses = SteppedCluster(), []
    cluster.grant(LEASE, 60)
    cluster.first.propose("put", rpc.PutRequest(key=b"l2", lease=LEASE))
    cluster.settle()
    body = lease_batch.encode([LEASE, 1, LEASE, 1, 99, 0])
    cluster.first.peer_port.time_to_live_batch(Request("POST", "", body=body), responses.append)
    single = outcome(post(cluster.first, "/leases/internal", TIME_TO_LIVE))[1]
    assert lease_batch.decode_responses(outcome(responses)[1], 3) == [single, None, b""]


def test_queued_renewals_of_missing_leases_share_one_wait_for_a_quorum(monkeypatch):
    monkeypatch.setattr("pyetcd.api.rpc.lease.SHARED_ON_LEADER", 1)
    cluster = SteppedCluster()
    cluster.grant(LEASE, 60)
    cluster.delay = 0.15
    call = cluster.first.renew(*range(100, 120), LEASE)
    cluster.run(2)
    assert ttls(call) == [0] * 20 + [60]


def test_follower_subtracts_the_wait_behind_another_renewal_and_asks_again_if_no_time_is_left():
    node, held = follower_with_held_requests()
    renewed = Reply(200, rpc.LeaseKeepAliveResponse(TTL=60).SerializeToString())
    call = node.renew(1, 2, 3)
    held.pop()(Reply(200, rpc.LeaseKeepAliveResponse(TTL=3).SerializeToString()))
    held.pop()(renewed)
    node.cluster.run(5.5)
    held.pop()(Reply(404, b""))
    assert ttls(call) == [0, 55]
    held.pop()(Reply(404, b""))
    assert ttls(call) == [0, 55, 0] and not held


def test_batch_that_waited_for_a_quorum_skips_a_lease_that_was_revoked_meanwhile():
    cluster, confirmations = SteppedCluster(), []
    cluster.grant(1, 60)
    cluster.grant(2, 60)
    leadership = cluster.first.member.leadership
    leadership.confirmed_until = 0.0
    leadership.when_confirmed = lambda done, call: confirmations.append(done)
    responses = post_batch(cluster.first, 1, 2)
    del leadership.when_confirmed
    SlowApplier(cluster.first)
    cluster.second.propose("lease_revoke", rpc.LeaseRevokeRequest(ID=2))
    cluster.first.renew(1)
    cluster.run(TICK)
    confirmations[0](None)
    assert outcome(responses) == (200, lease_batch.encode([60, 0]))
