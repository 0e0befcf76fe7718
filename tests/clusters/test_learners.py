"""The requests that a learner serves before and after its promotion."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from pyetcd.pb import health_pb2 as health
from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.cluster import Cluster
from tests.clusters.raw_requests import OK, call, get, stream

REFUSED = ("FAILED_PRECONDITION", "etcdserver: rpc not supported for learner")
ANSWERED: dict[str, Any] = {
    "Maintenance/Status": rpc.StatusRequest(),
    "KV/Range": rpc.RangeRequest(key=b"key", serializable=True),
}
UNARY: dict[str, Any] = {
    "KV/Range": rpc.RangeRequest(key=b"key"),
    "KV/Put": rpc.PutRequest(),
    "Cluster/MemberList": rpc.MemberListRequest(),
    "Maintenance/HashKV": rpc.HashKVRequest(),
    "Maintenance/Alarm": rpc.AlarmRequest(),
    "Maintenance/Defragment": rpc.DefragmentRequest(),
    "Auth/AuthStatus": rpc.AuthStatusRequest(),
    "grpc.health.v1.Health/Check": health.HealthCheckRequest(),
}
STREAMS: dict[str, Any] = {
    "Watch/Watch": rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"key")),
    "Lease/LeaseKeepAlive": rpc.LeaseKeepAliveRequest(ID=1),
    "KV/RangeStream": rpc.RangeRequest(key=b"key", serializable=True),
}
NOT_READY = "[-]non_learner failed: not supported for learner"


@pytest.mark.parametrize("kinds", ["oo", "pp"])
def test_learner_rejects_most_requests_until_promoted(kinds: str, tmp_path: Path) -> None:
    with Cluster(kinds[0], tmp_path) as cluster:
        cluster.add("b", kinds[1], learner=True)
        learner = cluster.members["b"].endpoint
        assert {method: call(learner, method, request)[0] for method, request in ANSWERED.items()} == dict.fromkeys(
            ANSWERED, OK
        )
        assert stream(learner, "Maintenance/Snapshot", rpc.SnapshotRequest())[0] == OK
        for asked, requests in ((call, UNARY), (stream, STREAMS)):
            answers = {method: asked(learner, method, request) for method, request in requests.items()}
            assert answers == dict.fromkeys(requests, REFUSED)
        assert [get(learner, path)[0] for path in ("/health", "/livez", "/readyz?exclude=non_learner")] == [200] * 3
        assert (found := get(learner, "/readyz"))[0] == 503 and NOT_READY in found[1]

        cluster.promote("b")
        for asked, requests in ((call, UNARY), (stream, STREAMS)):
            assert REFUSED not in [asked(learner, method, request) for method, request in requests.items()]
        assert get(learner, "/readyz")[0] == 200
