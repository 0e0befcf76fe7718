"""The log lines of a single member that tools wait for (docs/protocol/logs-and-metrics.md#lines-others-wait-for)."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

import pytest

from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.cluster import eventually
from tests.clusters.raw_requests import OK, call, get, stream
from tests.logs import wait_for_log
from tests.servers import UPSTREAM_ETCD, Server, command_under_test, free_ports

EXPECTED = {
    "info": (
        "starting an etcd server",
        "initial corruption checking passed; no corruption",
        "now serving peer/client/metrics",
        "setting up initial cluster version using v3 API",
        "set initial cluster version",
        "enabled capabilities for version",
        "published local member to cluster through raft",
        "ready to serve client requests",
        "serving client traffic insecurely; this is strongly discouraged!",
        "finished scheduled compaction",
        "storing new hash",
        "added member",
        "updated member",
        "removed member",
        "applied a configuration change through raft",
        "received signal; shutting down",
        "closing etcd server",
        "closed etcd server",
    ),
    "error": (
        "Validation on configuration change failed",
        "rejecting promote learner: learner is not ready",
        "Health check error",
    ),
}


@pytest.mark.parametrize(
    "program",
    [pytest.param(command_under_test(), id="pyetcd"), pytest.param(UPSTREAM_ETCD, id="etcd", marks=pytest.mark.all)],
)
def test_single_member_logs_the_messages_that_external_tools_wait_for(program: Sequence[str], tmp_path: Path) -> None:
    with Server(program, tmp_path, ["--feature-gates=InitialCorruptCheck=true"]) as server:
        endpoint = server.endpoint
        assert call(endpoint, "KV/Put", rpc.PutRequest(key=b"k"))[0] == OK
        assert call(endpoint, "KV/Compact", rpc.CompactionRequest(revision=2, physical=True))[0] == OK
        wait_for_log(server, "storing new hash")
        change_a_learner(endpoint)

        assert stream(endpoint, "Watch/Watch", rpc.WatchRequest(create_request={"key": b"k"}))[0] == OK
        canceled = 'grpc_server_handled_total{grpc_code="Canceled",grpc_method="Watch",'
        eventually(lambda: any(n.startswith(canceled) and n.endswith(" 1") for n in metric_lines(endpoint)))

        corrupt = rpc.AlarmRequest(action="ACTIVATE", memberID=1, alarm="CORRUPT")
        assert call(endpoint, "Maintenance/Alarm", corrupt)[0] == OK
        assert get(endpoint, "/readyz")[0] == 503
        server.restart()
        server.stop()
        lines = [json.loads(line) for line in server.log_text().splitlines()]
    assert all(line.keys() >= {"level", "ts", "caller", "msg"} for line in lines)
    logged = {(line["level"], line["msg"]) for line in lines}
    assert {(level, text) for level, texts in EXPECTED.items() for text in texts} - logged == set()


def change_a_learner(endpoint: str) -> None:
    first, second = (f"http://127.0.0.1:{next(free_ports)}" for _ in range(2))
    add = rpc.MemberAddRequest(peerURLs=[first], isLearner=True)
    id = rpc.MemberAddResponse.FromString(call(endpoint, "Cluster/MemberAdd", add)[1]).member.ID
    assert call(endpoint, "Cluster/MemberAdd", add)[0] == "FAILED_PRECONDITION"
    assert call(endpoint, "Cluster/MemberPromote", rpc.MemberPromoteRequest(ID=id))[0] == "FAILED_PRECONDITION"
    assert call(endpoint, "Cluster/MemberUpdate", rpc.MemberUpdateRequest(ID=id, peerURLs=[second]))[0] == OK
    assert call(endpoint, "Cluster/MemberRemove", rpc.MemberRemoveRequest(ID=id))[0] == OK


def metric_lines(endpoint: str) -> list[str]:
    return get(endpoint, "/metrics")[1].splitlines()
