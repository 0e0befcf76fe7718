"""A member's queues are limited in bytes, canceled requests leave them, and a slow disk costs no lease or term."""

import pytest

from pyetcd.consensus.raft.in_flight_requests import MAX_IN_FLIGHT_BYTES
from pyetcd.errors import TooManyRequests
from pyetcd.member import applier, leadership, queue_limits
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.cluster import membership_changes
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from tests.api.rpc.recorded_call import RecordedCall
from tests.member.stepped_cluster import SteppedCluster, ttls


def put(node, size=1):
    call, results = RecordedCall(None), []
    request = rpc.PutRequest(key=b"k", value=bytes(size))
    node.member.propose("put", request.SerializeToString(), request, results.append, None, call)
    return call, results


def revisions(cluster):
    return [node.member.store.revision for node in cluster.nodes.values()]


@pytest.fixture
def stalled(monkeypatch):
    """The list of the backends whose disks do not keep up."""
    backends = []
    monkeypatch.setattr(MemoryBackend, "is_stalled", lambda backend: backend in backends)
    return backends


def test_writes_that_are_canceled_without_a_leader_are_freed_and_never_applied():
    cluster = SteppedCluster(elect=False)
    member = cluster.first.member
    put(cluster.first)
    call, _ = put(cluster.first, 100_000)
    member.propose_conf_change(membership_changes.removal(3), bool, call)
    call.reset()
    cluster.run(0.2)
    assert member.pending.count() == 1 and member.pending.size < 2000
    cluster.run(5)
    assert (revisions(cluster), len(member.membership.members), member.pending.size) == ([2, 2, 2], 3, 0)


def test_writes_beyond_the_byte_limit_are_rejected_until_the_queue_has_drained():
    cluster = SteppedCluster(elect=False)
    cluster.isolated = {1}
    fitting = queue_limits.MAX_LEADERLESS_BYTES >> 20
    sent = [put(cluster.first, 1 << 20) for _ in range(fitting + 2)]
    cluster.settle()
    assert [type(each) for _, results in sent for each in results] == [TooManyRequests] * 2
    cluster.run(8)
    assert cluster.first.member.pending.size == 0


def test_engine_tracks_more_proposal_bytes_than_a_member_lets_wait():
    assert MAX_IN_FLIGHT_BYTES > queue_limits.MAX_PROPOSAL_BYTES


@pytest.mark.parametrize("has_leader", [False, True], ids=["no leader", "stalled disk"])
def test_reads_beyond_the_byte_limit_are_rejected_until_a_client_gives_up(stalled, has_leader):
    cluster = SteppedCluster(elect=has_leader)
    member, call, results = cluster.first.member, RecordedCall(None), []
    stalled.append(member.backend)
    put(cluster.first)
    cluster.settle()
    member.linearizable(results.append, call, queue_limits.MAX_READ_BYTES)
    member.linearizable(results.append)
    cluster.settle()
    call.reset()
    cluster.run(0.1)
    member.linearizable(results.append)
    assert [type(each) for each in results] == [TooManyRequests]


def test_leader_with_a_stalled_database_keeps_its_term_and_leases_and_then_catches_up(stalled):
    cluster = SteppedCluster()
    cluster.grant(1, 3)
    term = cluster.first.member.engine.term
    stalled.append(cluster.first.member.backend)
    for _ in range(10):
        put(cluster.second)
        renewal = cluster.first.renew(1)
        cluster.run(1)
        assert ttls(renewal) == [3]
    assert revisions(cluster) == [1, 11, 11]
    stalled.clear()
    cluster.run(0.1)
    assert (revisions(cluster), cluster.first.member.engine.term) == ([11, 11, 11], term)


@pytest.mark.parametrize("id", [1, 3], ids=["leader", "follower"])
def test_member_with_a_full_apply_backlog_takes_no_entries_until_its_disk_recovers(stalled, monkeypatch, id):
    monkeypatch.setattr(applier, "MAX_BACKLOG_BYTES", 25_000)
    cluster = SteppedCluster()
    node = cluster.nodes[id]
    stalled.append(node.member.backend)
    for _ in range(20):
        put(cluster.second, 10_000)
        cluster.run(0.2)
    _, results = put(node)
    cluster.settle()
    assert [type(each) for each in results] == [TooManyRequests]
    assert node.member.engine.last_index - node.member.applied_index == 3
    stalled.clear()
    cluster.run(1)
    _, results = put(node)
    cluster.run(1)
    assert revisions(cluster) == [results[0].revision] * 3


@pytest.mark.parametrize("id", [1, 3], ids=["leader", "follower"])
def test_member_with_a_slow_wal_stops_although_another_member_keeps_writing(id):
    cluster = SteppedCluster()
    node, stopped = cluster.nodes[id], []
    node.is_stalled = True
    put(cluster.second)
    cluster.run(0.1)
    node.member.stop(lambda: stopped.append(True))
    for _ in range(4):
        put(cluster.second)
        cluster.run(0.1)
        if node.wal.waiting:
            node.wal.complete()
    assert stopped


@pytest.mark.parametrize("cancels", [False, True], ids=["timeout", "cancellation"])
@pytest.mark.parametrize("id", [1, 3], ids=["leader", "follower"])
def test_lease_whose_renewals_wait_behind_an_unapplied_grant_survives_the_stall(stalled, id, cancels):
    cluster = SteppedCluster()
    cluster.grant(1, 3)
    cluster.grant(9, 3)  # never renewed
    stalled.append(cluster.first.member.backend)
    cluster.second.grant(2, 60)
    cluster.run(0.1)
    for _ in range(15):
        call = cluster.nodes[id].renew(2, 2, 1)
        cluster.run(1)
        if cancels:
            call.reset()
    stalled.clear()
    cluster.run(0.5)
    call = cluster.nodes[id].renew(1)
    cluster.run(1.5)
    assert ttls(call) == [3]
    assert [lease in cluster.second.member.lessor for lease in (1, 9)] == [True, False]


def test_lease_queries_beyond_the_byte_limit_are_rejected_until_a_client_gives_up(stalled, monkeypatch):
    monkeypatch.setattr(leadership, "MAX_LEASE_WAIT_BYTES", 2 * queue_limits.REQUEST_OVERHEAD)
    cluster = SteppedCluster()
    cluster.grant(1, 3)
    stalled.append(cluster.first.member.backend)
    put(cluster.second)
    cluster.run(0.1)
    calls = [cluster.first.time_to_live(1) for _ in range(3)]
    assert ttls(cluster.first.renew(1)) == [3]
    calls[1].reset()
    cluster.run(0.1)
    calls.append(cluster.first.time_to_live(1))
    cluster.settle()
    assert [call.open for call in calls] == [True, False, False, True]


def test_snapshot_empties_a_full_apply_backlog(stalled, monkeypatch):
    monkeypatch.setattr(applier, "MAX_BACKLOG_BYTES", 25_000)
    cluster = SteppedCluster()
    member = cluster.nodes[3].member
    stalled.append(member.backend)
    for _ in range(4):
        put(cluster.second, 10_000)
        cluster.run(0.2)
    assert member.applier.is_full
    last = member.engine.last_index
    member.applier.reset_after_snapshot()
    cluster.run(1)
    assert not member.applier.is_full and member.engine.last_index > last
