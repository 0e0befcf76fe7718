"""On a full disk, writes fail, reads continue, and every acknowledged write exists after a restart."""

from __future__ import annotations

import resource
import urllib.error
import urllib.request
from pathlib import Path

import grpc
import pytest

from pyetcd.pb import rpc_pb2 as rpc
from tests.logs import wait_for_log
from tests.servers import Server, command_under_test

VALUE = bytes(10_000)
LIMIT = 1 << 20


def put(channel: grpc.Channel, number: int) -> None:
    request = rpc.PutRequest(key=b"k%d" % number, value=VALUE)
    channel.unary_unary("/etcdserverpb.KV/Put")(request.SerializeToString(), timeout=60)


def count(channel: grpc.Channel) -> int:
    request = rpc.RangeRequest(key=b"k", range_end=b"l", count_only=True)
    answer = channel.unary_unary("/etcdserverpb.KV/Range")(request.SerializeToString(), timeout=60)
    return int(rpc.RangeResponse.FromString(answer).count)


def health(server: Server, path: str) -> int:
    try:
        with urllib.request.urlopen(f"http://{server.endpoint}/{path}", timeout=60) as answer:
            return int(answer.status)
    except urllib.error.HTTPError as refused:
        return refused.code


def test_server_rejects_new_writes_and_keeps_acknowledged_writes_if_the_disk_is_full(tmp_path: Path) -> None:
    server = Server(command_under_test(), tmp_path)
    server.start()
    resource.prlimit(server.pid, resource.RLIMIT_FSIZE, (LIMIT, LIMIT))
    acknowledged = 0
    with grpc.insecure_channel(server.endpoint) as channel:
        with pytest.raises(grpc.RpcError) as refused:
            while True:
                put(channel, acknowledged)
                acknowledged += 1
        assert refused.value.code() is grpc.StatusCode.UNAVAILABLE
        assert refused.value.details() == "etcdserver: disk failure, the request was not stored"
        assert LIMIT // 2 < acknowledged * len(VALUE) < LIMIT
        assert count(channel) == acknowledged
        with pytest.raises(grpc.RpcError):
            put(channel, acknowledged)
    assert {path: health(server, path) for path in ("health", "readyz", "livez")} == {
        "health": 503,
        "readyz": 503,
        "livez": 503,
    }
    [line] = wait_for_log(server, "a disk write failed; the server still serves reads")
    assert "cannot write the WAL: [Errno 27] File too large" in line
    server.kill()
    server.start()
    with grpc.insecure_channel(server.endpoint) as channel:
        assert count(channel) in (acknowledged, acknowledged + 1)  # the failed write may have been applied
        put(channel, 0)
    server.stop()
