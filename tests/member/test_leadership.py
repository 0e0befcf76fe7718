"""Promotion, stepping down, and the lease guarantee across leader changes, in simulated time."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from pyetcd.errors import LeaderChanged, NotPrimaryLessor
from pyetcd.operations.config.config import build_config
from pyetcd.operations.config.raw_flag_values import Settings
from pyetcd.pb import raft_pb2
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.corruption.checks import CorruptionChecks
from pyetcd.server.leader_tasks import LeaderTasks
from tests.consensus.raft.extension import message, snapshot
from tests.consensus.rafthttp.follower import RecordingLog
from tests.member.stepped_cluster import TICK, Node, SteppedCluster, ttls

LEASE = 7


def has_lease(node: Node) -> bool:
    return LEASE in node.member.lessor


def fail_over_fast(cluster: SteppedCluster) -> Node:
    """Isolate member 1 so that its peers see refused connections, and return the new leader."""
    cluster.isolated = {1}
    for node in (cluster.second, cluster.third):
        node.member.peer_exited(1)
    return cluster.successor()


# -- promotion and stepping down --------------------------------------------------------------------------------------


def test_new_leader_starts_expiring_leases_only_after_its_first_entry_commits() -> None:
    """The leader takes over the leases exactly once, although the commit is slow."""
    cluster = SteppedCluster(elect=False)
    leader, promotions = cluster.first, list[int]()
    leader.member.leadership.on_promoted = lambda: promotions.append(leader.member.applier.term)
    cluster.lost = {raft_pb2.MsgApp}
    leader.member.engine.campaign()
    cluster.run(20)
    assert leader.member.is_leader and not leader.member.lessor.primary
    cluster.lost = set()
    cluster.run(1)
    cluster.grant(LEASE, 2)
    assert ttls(leader.renew(LEASE)) == [2]
    cluster.run(3)
    assert promotions == [leader.member.engine.term] and not has_lease(leader)


def test_leader_stops_renewing_leases_as_soon_as_it_sees_a_higher_term() -> None:
    cluster = SteppedCluster()
    cluster.grant(LEASE, 60)
    old = cluster.first
    old.member.receive(message(raft_pb2.MsgHeartbeat, 2, 1, term=old.member.engine.term + 1))
    assert not old.member.lessor.primary and old.member.leader == 2
    assert ttls(old.renew(LEASE)) == []


def test_stalled_former_leader_does_not_revoke_a_lease_that_the_new_leader_renews() -> None:
    """The stalled leader steps down, and the client renews the lease on the new leader."""
    cluster = SteppedCluster()
    cluster.grant(LEASE, 5)
    old = cluster.first
    old.is_stalled = True
    old.propose("put", rpc.PutRequest(key=b"key"))
    new = cluster.successor()
    assert not old.member.lessor.primary
    for second in range(12):
        old.is_stalled = second < 6
        call = new.renew(LEASE)
        cluster.run(1)
        assert ttls(call) == [5]


def test_former_leader_does_not_forward_revocations_of_expired_leases_to_the_new_leader() -> None:
    """The former leader still forwards client writes."""
    cluster = SteppedCluster()
    cluster.grant(LEASE, 60)
    old, results = cluster.first, list[Any]()
    old.is_stalled = True
    old.propose("put", rpc.PutRequest(key=b"in the stalled write"))
    cluster.settle()
    revoke = rpc.LeaseRevokeRequest(ID=LEASE)
    old.member.propose_as_leader("lease_revoke", revoke.SerializeToString(), revoke, results.append)
    put = old.propose("put", rpc.PutRequest(key=b"of a client"))
    new = cluster.successor()
    old.member.propose_as_leader("lease_revoke", revoke.SerializeToString(), revoke, results.append)
    old.is_stalled = False
    cluster.run(1)
    assert [type(result) for result in results] == [NotPrimaryLessor] * 2
    assert has_lease(new) and put[0].revision == new.member.store.revision


def test_pending_reads_fail_on_every_member_when_the_leader_changes() -> None:
    cluster = SteppedCluster()
    cluster.lost = {raft_pb2.MsgHeartbeatResp}
    errors: list[Any] = []
    for node in cluster.nodes.values():
        node.member.linearizable(errors.append)
    cluster.settle()
    cluster.first.member.transfer_leader(2)
    cluster.settle()
    assert [type(error) for error in errors] == [LeaderChanged] * 3


def test_linearizable_read_succeeds_if_a_snapshot_arrives_with_the_read_index_response() -> None:
    cluster = SteppedCluster()
    follower, errors = cluster.third, list[Any]()
    follower.member.linearizable(errors.append)
    follower.step()
    follower.is_paused = True
    cluster.settle()
    term = follower.member.engine.term
    follower.inbox.append((0.0, message(raft_pb2.MsgSnap, 1, 3, term=term, snapshot=snapshot(term, 50, (1, 2, 3)))))
    follower.is_paused = False
    follower.step()
    assert follower.member.commit_index == 50 and errors == [None]


# -- confirmation by a quorum -----------------------------------------------------------------------------------------


def test_leader_with_a_quorum_renews_leases_immediately() -> None:
    cluster = SteppedCluster()
    cluster.grant(LEASE, 2)
    for _ in range(40):
        assert ttls(cluster.first.renew(LEASE)) == [2]
        cluster.run(TICK)


def test_leader_sends_one_heartbeat_per_follower_per_tick_if_no_client_holds_a_lease() -> None:
    cluster = SteppedCluster()
    cluster.sent.clear()
    cluster.run(10 * TICK)
    assert sum(sent[1] == raft_pb2.MsgHeartbeat for sent in cluster.sent) == 2 * 10


@pytest.mark.parametrize("ticks", range(1, 6))
def test_a_paused_leader_does_not_renew_a_lease_that_its_successor_revoked(ticks: int) -> None:
    """Responses from before the pause wait in the old leader's sockets, and must not count as recent."""
    cluster = SteppedCluster()
    cluster.grant(LEASE, 30)
    old = cluster.first
    cluster.delay = TICK / 2
    cluster.run(ticks * TICK)
    old.is_paused = True
    cluster.run(2 * TICK)
    cluster.isolated = {1}
    cluster.successor().propose("lease_revoke", rpc.LeaseRevokeRequest(ID=LEASE))
    cluster.run(1)
    old.is_paused = False
    cluster.settle()
    assert old.member.is_leader and has_lease(old)
    call = old.renew(LEASE)
    cluster.isolated = set()
    cluster.run(2)
    assert ttls(call) == [0]


@pytest.mark.parametrize("is_fast", [False, True], ids=["election-timeout", "fast-failover"])
def test_lease_lasts_its_full_ttl_even_if_it_was_renewed_by_an_isolated_former_leader(is_fast: bool) -> None:
    cluster = SteppedCluster()
    cluster.grant(LEASE, 3)
    cluster.isolated = {1}
    isolated_at = renewed_at = cluster.time
    for node in (cluster.second, cluster.third) if is_fast else ():
        node.member.peer_exited(1)
    while has_lease(cluster.second):
        assert cluster.time < isolated_at + 10
        if ttls(cluster.first.renew(LEASE)):
            renewed_at = cluster.time
        cluster.run(TICK)
    assert isolated_at < renewed_at <= isolated_at + 0.5
    assert cluster.time >= renewed_at + 3


def test_new_leader_extends_leases_by_two_election_timeouts_after_a_fast_failover() -> None:
    """The election starts before the election timeout because the old leader refuses connections."""
    cluster = SteppedCluster()
    cluster.grant(LEASE, 3)
    isolated_at = cluster.time
    new = fail_over_fast(cluster)
    assert cluster.time < isolated_at + 0.5
    cluster.run_until(lambda: not has_lease(new))
    assert 2 + 3 <= cluster.time - isolated_at < 2 + 3 + 1


def test_no_lease_expires_without_a_quorum() -> None:
    cluster = SteppedCluster()
    cluster.grant(LEASE, 2)
    cluster.run(1)
    cluster.isolated = {1, 2, 3}
    last_index = cluster.first.member.engine.last_index
    cluster.run(20)
    assert cluster.first.member.engine.last_index == last_index
    assert all(map(has_lease, cluster.nodes.values()))
    cluster.isolated = set()
    cluster.run(6)
    assert not any(map(has_lease, cluster.nodes.values()))


def test_leases_are_renewed_and_expire_normally_under_high_network_latency() -> None:
    cluster = SteppedCluster()
    cluster.grant(LEASE, 4)
    cluster.delay = 0.35
    for _ in range(5):
        call = cluster.first.renew(LEASE)
        cluster.run(2)
        assert ttls(call) == [4]
    cluster.run(7)
    assert cluster.first.member.is_leader and not has_lease(cluster.first)


def test_lease_does_not_expire_while_a_renewal_waits_for_the_leader_to_confirm_its_role() -> None:
    """The leader answers a renewal only if a quorum has responded to recent heartbeats."""
    cluster = SteppedCluster()
    cluster.grant(LEASE, 2)
    cluster.run(1)
    cluster.lost = {raft_pb2.MsgHeartbeatResp}
    leader, call = cluster.first, None
    for tick in range(20):
        leader.propose("put", rpc.PutRequest(key=b"keeps the leader in contact"))
        call = leader.renew(LEASE) if tick == 6 else call
        cluster.run(TICK)
    assert call is not None and ttls(call) == []
    cluster.lost = set()
    cluster.run(1)
    assert ttls(call) == [2] and has_lease(leader)


def test_an_open_keep_alive_stream_continues_after_a_leadership_transfer() -> None:
    cluster = SteppedCluster()
    cluster.grant(LEASE, 30)
    call = cluster.first.renew(LEASE)
    [session] = cluster.first.leases.sessions
    cluster.first.member.transfer_leader(2)
    cluster.run(TICK)
    session.message(rpc.LeaseKeepAliveRequest(ID=LEASE).SerializeToString())
    cluster.run(TICK)
    assert ttls(call) == [30, 30] and cluster.second.member.lessor.renewed_count == 1


# -- checkpoints ------------------------------------------------------------------------------------------------------


def remaining_at_next_leader(cluster: SteppedCluster) -> int:
    cluster.first.member.transfer_leader(2)
    cluster.run(TICK)
    call = cluster.second.time_to_live(LEASE)
    cluster.settle()
    return ttls(call)[0]


def test_renewal_restores_the_full_ttl_even_if_a_lease_checkpoint_is_not_committed_yet() -> None:
    cluster = SteppedCluster()
    leader = cluster.first
    leader.member.lessor.checkpoint_interval = 5.0
    cluster.grant(LEASE, 20)
    cluster.lost = {raft_pb2.MsgApp}
    cluster.run_until(lambda: leader.member.engine.last_index > leader.member.commit_index)
    call = leader.renew(LEASE)
    cluster.lost = set()
    cluster.run(3 * TICK)
    assert ttls(call) == [20] and ttls(leader.renew(LEASE)) == [20]
    assert remaining_at_next_leader(cluster) >= 20


def test_renewal_clears_a_stored_lease_checkpoint_even_when_checkpoints_are_disabled() -> None:
    cluster = SteppedCluster()
    cluster.grant(LEASE, 20)
    checkpoint = rpc.LeaseCheckpoint(ID=LEASE, remaining_TTL=3)
    cluster.first.propose("lease_checkpoint", rpc.LeaseCheckpointRequest(checkpoints=[checkpoint]))
    cluster.settle()
    call = cluster.third.renew(LEASE)
    cluster.run(10)
    assert ttls(call) == [20] and has_lease(cluster.first)
    assert remaining_at_next_leader(cluster) >= 20


# -- schedules and log lines ------------------------------------------------------------------------------------------


def test_periodic_compaction_and_corruption_checks_still_run_when_the_leader_changes_frequently() -> None:
    cluster, log = SteppedCluster(), RecordingLog()
    defaults = build_config(Settings())
    config: Any = SimpleNamespace(
        auto_compaction_mode="periodic",
        auto_compaction_retention=5 * 10**9,
        corrupt_check_time=5.0,
        gate=defaults.gate,
    )
    for node in cluster.nodes.values():
        LeaderTasks(config, node.member, CorruptionChecks(node.member, config, log)).start()  # type: ignore[arg-type]
    for turn in range(8):
        leader = cluster.nodes[turn % 3 + 1]
        leader.propose("put", rpc.PutRequest(key=b"key"))
        cluster.run(2)
        leader.member.transfer_leader((turn + 1) % 3 + 1)
        cluster.settle()
    store = cluster.first.member.store
    assert store.revision == 9 and 4 <= store.compact_revision <= 7
    assert log.count("finished peer corruption check") == 3


def test_elections_are_logged_with_the_messages_of_etcd() -> None:
    cluster = SteppedCluster()
    assert fail_over_fast(cluster) is cluster.second
    cluster.run_until(lambda: not cluster.first.member.is_leader)
    assert cluster.first.lines == [
        "1 became follower at term 1",
        "1 is starting a new election at term 1",
        "1 became pre-candidate at term 1",
        "1 became candidate at term 2",
        "1 became leader at term 2",
        "raft.node: 1 elected leader 1 at term 2",
        "1 stepped down to follower since quorum is not active",
        "1 became follower at term 2",
        "raft.node: 1 lost leader 1 at term 2",
    ]
    assert cluster.third.lines[1:] == [
        "3 became follower at term 2",
        "raft.node: 3 elected leader 1 at term 2",
        "raft.node: 3 lost leader 1 at term 2",
        "3 became follower at term 3",
        "raft.node: 3 elected leader 2 at term 3",
    ]
    cluster.third.member.receive(message(raft_pb2.MsgHeartbeat, 1, 3, term=4))
    assert cluster.third.lines[-1] == "raft.node: 3 changed leader from 2 to 1 at term 4"
