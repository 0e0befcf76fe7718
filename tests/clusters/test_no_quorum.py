"""The responses of a member without quorum: an error specific to each request, or a normal local response."""

from __future__ import annotations

import json
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from pyetcd.pb import health_pb2, lock_pb2
from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.cluster import ETCD_ELECTION_MS, Cluster, eventually
from tests.clusters.raw_requests import OK, WITH_LEADER, call, get, stream, stream_status
from tests.logs import wait_for_log
from tests.servers import free_ports

pytestmark = pytest.mark.all

LATE = ("UNAVAILABLE", "etcdserver: request timed out")
EXPIRED = ("DEADLINE_EXCEEDED", "context deadline exceeded")
NO_LEADER = ("UNAVAILABLE", "etcdserver: no leader")
KEY = rpc.RangeRequest(key=b"key")
LOCAL = rpc.RangeRequest(key=b"key", serializable=True)
WATCH = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"key"))

ANSWERS: dict[str, tuple[Any, tuple[str, str]]] = {
    "KV/Put": (rpc.PutRequest(key=b"key"), EXPIRED),
    "KV/Txn": (rpc.TxnRequest(success=[rpc.RequestOp(request_put=rpc.PutRequest(key=b"key"))]), EXPIRED),
    "Lease/LeaseGrant": (rpc.LeaseGrantRequest(TTL=60), EXPIRED),
    "Lease/LeaseRevoke": (rpc.LeaseRevokeRequest(ID=1), EXPIRED),
    "v3lockpb.Lock/Lock": (lock_pb2.LockRequest(name=b"lock", lease=1), EXPIRED),
    "Maintenance/Downgrade": (rpc.DowngradeRequest(version="3.6"), LATE),
    "KV/Compact": (rpc.CompactionRequest(revision=1), EXPIRED),
    "Maintenance/Alarm": (rpc.AlarmRequest(), EXPIRED),
    "Auth/AuthStatus": (rpc.AuthStatusRequest(), EXPIRED),
    "KV/Range": (KEY, LATE),
    "Cluster/MemberList": (rpc.MemberListRequest(linearizable=True), LATE),
    "Auth/Authenticate": (rpc.AuthenticateRequest(name="name", password="word"), LATE),
    "Lease/LeaseTimeToLive": (rpc.LeaseTimeToLiveRequest(ID=1), NO_LEADER),
    "Cluster/MemberPromote": (rpc.MemberPromoteRequest(ID=1), NO_LEADER),
    "Cluster/MemberAdd": (
        rpc.MemberAddRequest(peerURLs=["http://127.0.0.1:1"]),
        ("UNAVAILABLE", "etcdserver: unhealthy cluster"),
    ),
    "Maintenance/MoveLeader": (rpc.MoveLeaderRequest(targetID=1), ("FAILED_PRECONDITION", "etcdserver: not leader")),
}

FROM_LOCAL_STATE: dict[str, Any] = {
    "Cluster/MemberList": rpc.MemberListRequest(),
    "Maintenance/HashKV": rpc.HashKVRequest(),
    "Lease/LeaseLeases": rpc.LeaseLeasesRequest(),
}
SERVING = health_pb2.HealthCheckResponse(status=health_pb2.HealthCheckResponse.SERVING).SerializeToString()


@pytest.mark.parametrize("kinds", ["ooo", "ppp"])
def test_member_without_quorum_fails_requests_with_etcd_errors(kinds: str, tmp_path: Path) -> None:
    with Cluster(kinds, tmp_path, election_ms=ETCD_ELECTION_MS) as cluster, ThreadPoolExecutor(20) as pool:
        last = next(name for name in cluster.members if name != cluster.leader())
        endpoint = cluster.members[last].endpoint
        # Without a cluster version, Downgrade fails immediately.
        eventually(lambda: json.loads(get(endpoint, "/version")[1])["etcdcluster"] != "not_decided")
        waiting = pool.submit(stream_status, endpoint, "Watch/Watch", WATCH, WITH_LEADER)
        eventually(lambda: "etcd_debugging_mvcc_watcher_total 1" in get(endpoint, "/metrics")[1])
        for name in cluster.members:
            if name != last:
                cluster.members[name].kill()
        assert waiting.result() == NO_LEADER
        assert cluster.status(last)["errors"] == ["etcdserver: no leader"]

        answers = {method: pool.submit(call, endpoint, method, request) for method, (request, _) in ANSWERS.items()}
        answers["Lease/LeaseKeepAlive"] = pool.submit(
            stream, endpoint, "Lease/LeaseKeepAlive", rpc.LeaseKeepAliveRequest(ID=1)
        )
        ready = pool.submit(get, endpoint, "/readyz")
        assert call(endpoint, "KV/Range", LOCAL)[0] == stream(endpoint, "Watch/Watch", WATCH)[0] == OK
        assert {call(endpoint, method, request)[0] for method, request in FROM_LOCAL_STATE.items()} == {OK}
        assert call(endpoint, "grpc.health.v1.Health/Check", health_pb2.HealthCheckRequest()) == (OK, SERVING)
        assert call(endpoint, "KV/Range", LOCAL, WITH_LEADER) == NO_LEADER
        assert stream(endpoint, "Watch/Watch", WATCH, WITH_LEADER) == NO_LEADER
        assert get(endpoint, "/health") == (503, '{"health":"false","reason":"RAFT NO LEADER"}\n')
        assert get(endpoint, "/health?serializable=true")[0] == get(endpoint, "/livez")[0] == 200
        assert {method: answer.result() for method, answer in answers.items()} == {
            **{method: expected for method, (_, expected) in ANSWERS.items()},
            "Lease/LeaseKeepAlive": NO_LEADER,
        }
        member = cluster.members[last]
        wait_for_log(member, "waiting for ReadIndex response took too long, retrying")
        wait_for_log(member, "timed out waiting for read index response (local node might have slow network)")
        assert "[-]linearizable_read failed: etcdserver: request timed out" in ready.result()[1]


@pytest.mark.parametrize("kind", [pytest.param("o", marks=pytest.mark.release), "p"])
def test_member_started_without_quorum_serves_only_its_metrics_and_peer_ports(kind: str, tmp_path: Path) -> None:
    metrics = f"127.0.0.1:{next(free_ports)}"
    member = Cluster(
        kind * 3, tmp_path, [f"--listen-metrics-urls=http://{metrics}"], election_ms=ETCD_ELECTION_MS
    ).members["a"]
    member.launch()
    try:
        wait_for_log(member, "serving metrics")
        with socket.create_connection(("127.0.0.1", member.client_port)) as client:
            client.sendall(b"GET /version HTTP/1.1\r\nHost: a\r\n\r\n")
            assert get(metrics, "/livez")[0] == 200
            assert get(metrics, "/health") == (503, '{"health":"false","reason":"RAFT NO LEADER"}\n')
            assert json.loads(get(f"127.0.0.1:{member.peer_port}", "/version")[1])["etcdcluster"] == "not_decided"
            assert get(metrics, "/readyz")[0] == 503
            client.setblocking(False)
            with pytest.raises(BlockingIOError):
                client.recv(1)
    finally:
        member.kill()
