"""What the server does when a leader is missing or has to change, in simulated time."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from pyetcd.api.rpc.move_leader import LeadershipService
from pyetcd.errors import DeadlineExceeded, Timeout
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.peers.leadership_transfer import LeadershipTransfer
from pyetcd.server.peers.no_leader_timeout import NoLeaderTimer
from pyetcd.server.peers.peers import Peers
from pyetcd.state.apply.result import ApplyResult
from tests.api.rpc.recorded_call import RecordedCall
from tests.consensus.rafthttp.follower import RecordingLog
from tests.member.stepped_cluster import TICK, SteppedCluster


def test_write_fails_with_deadline_exceeded_if_an_isolated_follower_has_already_lost_its_leader() -> None:
    """A write that arrived while the follower still knew a leader fails with the etcd timeout error."""
    cluster = SteppedCluster()
    follower = cluster.third
    cluster.isolated = {3}
    early = follower.propose("put", rpc.PutRequest(key=b"key"))
    cluster.run_until(lambda: not follower.member.leader)
    late = follower.propose("put", rpc.PutRequest(key=b"key"))
    cluster.run(6.9)
    assert [type(error) for error in early] == [Timeout] and late == []
    cluster.run(0.2)
    assert [type(error) for error in late] == [DeadlineExceeded]


def test_streams_that_require_a_leader_close_two_to_three_election_timeouts_after_the_leader_is_lost() -> None:
    cluster = SteppedCluster(elect=False)
    cluster.isolated = {1}
    leases = cluster.first.leases
    services: Any = SimpleNamespace(watches=leases, leases=leases)
    calls: list[Any] = [RecordedCall(rpc.LeaseKeepAliveResponse, has_leader=wish) for wish in (True, False)]
    for call in calls:
        leases.keep_alive(call)
    NoLeaderTimer(cluster.first.member, services, 1.0).leader_changed()
    cluster.run(2)
    assert calls[0].open
    cluster.run(1)
    assert [call.status for call in calls] == [(14, "etcdserver: no leader"), None]


def test_move_leader_request_stays_pending_until_its_target_becomes_leader() -> None:
    """The target is unreachable at first."""
    cluster = SteppedCluster()
    cluster.isolated = {2}
    call: Any = RecordedCall(rpc.MoveLeaderResponse)
    LeadershipService(cluster.first.member).move_leader(call, rpc.MoveLeaderRequest(targetID=2).SerializeToString())
    cluster.run(20)
    assert call.open
    cluster.isolated = set()
    cluster.run(1)
    cluster.first.member.transfer_leader(2)
    cluster.run(2 * TICK)
    assert call.status == (0, "") and call.raw == [b""]


@pytest.mark.parametrize(
    ("member", "connected", "line", "leader"),
    [
        (1, {2: 5.0, 3: 9.0}, "leadership transfer starting", 3),
        (1, {2: 0.0, 3: 0.0}, "leadership transfer failed", 1),
        (2, {1: 9.0, 3: 9.0}, "skipped leadership transfer; local server is not leader", 1),
    ],
)
def test_leader_transfers_leadership_to_the_longest_connected_voter_at_shutdown(
    member: int, connected: dict[int, float], line: str, leader: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A member that is not the leader starts no transfer."""
    cluster, log = SteppedCluster(), RecordingLog()
    node = cluster.nodes[member]
    monkeypatch.setattr(node, "active_for", connected.get)
    LeadershipTransfer(node.member, log).begin(lambda: None)
    cluster.settle()
    assert [text for text, _ in log.lines] == [line] and cluster.first.member.leader == leader


def stop_leader(cluster: SteppedCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    """Stop member 1 as the server does: transfer leadership to member 2, finish the proposals, and disconnect."""
    old = cluster.first
    transfer = LeadershipTransfer(old.member, RecordingLog())
    monkeypatch.setattr(old, "active_for", {2: 9.0, 3: 5.0}.get)
    monkeypatch.setattr(old, "leader_changed", transfer.leader_changed)
    transfer.begin(lambda: old.loop.soon(lambda: old.member.stop(lambda: cluster.isolated.add(1))))
    cluster.run(2 * TICK)
    assert cluster.isolated == {1} and cluster.second.member.is_leader


@pytest.mark.parametrize("writer", [2, 3])
def test_writes_forwarded_by_followers_succeed_while_the_leader_shuts_down(
    writer: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The old leader holds the writes during the transfer, and must not disconnect before it has sent them."""
    cluster = SteppedCluster()
    results = cluster.nodes[writer].propose("put", rpc.PutRequest(key=b"key"))
    cluster.nodes[writer].step()  # forwards the write to the old leader
    stop_leader(cluster, monkeypatch)
    assert [type(result) for result in results] == [ApplyResult]


def test_write_on_a_follower_with_a_stalled_disk_survives_the_shutdown_of_the_leader(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """If the follower forwarded the write only after its WAL write, the old leader would already be gone."""
    cluster = SteppedCluster()
    follower = cluster.third
    follower.is_paused = follower.is_stalled = True
    cluster.first.propose("put", rpc.PutRequest(key=b"earlier"))  # the follower must write this entry to its WAL
    cluster.settle()
    results = follower.propose("put", rpc.PutRequest(key=b"key"))
    follower.is_paused = False
    follower.step()
    assert follower.wal.waiting
    stop_leader(cluster, monkeypatch)
    follower.is_stalled = False
    cluster.run(3 * TICK)
    assert [type(result) for result in results] == [ApplyResult]


@pytest.mark.parametrize(("active", "ticks"), [(1, 0), (2, 8)])
def test_election_timer_is_fast_forwarded_at_startup_only_if_two_peers_are_connected(active: int, ticks: int) -> None:
    ticked: list[None] = []
    connected = {id: SimpleNamespace(status=SimpleNamespace(active_since=1.0)) for id in range(active)}
    peers: Any = SimpleNamespace(
        transport=SimpleNamespace(peers=connected),
        _log=RecordingLog(),
        _config=SimpleNamespace(election_ticks=10),
        _member=SimpleNamespace(tick=lambda: ticked.append(None), now=lambda: 0.0),
    )
    Peers._fast_forward_election(peers, until=0.0)
    assert len(ticked) == ticks
