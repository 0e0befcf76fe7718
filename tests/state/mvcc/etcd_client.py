"""A gRPC client for upstream etcd, and a fixture that starts an etcd server for the client."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.mvcc import Query
from tests.servers import UPSTREAM_ETCD, Server
from tests.upstream_tools import require_tool


class Etcd:
    """A gRPC client for an etcd server that uses pyetcd's protobuf messages."""

    def __init__(self, target: str) -> None:
        self.channel = grpc.insecure_channel(target)

    def call(self, service: str, method: str, request: Any, answer: Any) -> Any:
        path = f"/etcdserverpb.{service}/{method}"
        stub = self.channel.unary_unary(path, type(request).SerializeToString, answer.FromString if answer else None)
        return stub(request, wait_for_ready=True, timeout=60)

    def put(self, key: bytes, value: bytes, lease: int = 0) -> int:
        r = self.call("KV", "Put", rpc.PutRequest(key=key, value=value, lease=lease), rpc.PutResponse)
        return int(r.header.revision)

    def txn(self, ops: list[Any]) -> int:
        return int(self.call("KV", "Txn", rpc.TxnRequest(success=ops), rpc.TxnResponse).header.revision)

    def grant(self, lease: int) -> None:
        self.call("Lease", "LeaseGrant", rpc.LeaseGrantRequest(TTL=3600, ID=lease), rpc.LeaseGrantResponse)

    def delete(self, key: bytes, end: bytes) -> Any:
        request = rpc.DeleteRangeRequest(key=key, range_end=end)
        return self.call("KV", "DeleteRange", request, rpc.DeleteRangeResponse)

    def range(self, q: Query) -> bytes:
        request = rpc.RangeRequest(
            key=q.key, range_end=q.end, limit=q.limit, revision=q.revision, sort_order=q.order, sort_target=q.target,
            keys_only=q.keys_only, count_only=q.count_only, min_mod_revision=q.min_mod, max_mod_revision=q.max_mod,
            min_create_revision=q.min_create, max_create_revision=q.max_create,
        )  # fmt: skip
        return _without_header(self.call("KV", "Range", request, None))

    def compact(self, revision: int) -> None:
        request = rpc.CompactionRequest(revision=revision, physical=True)
        self.call("KV", "Compact", request, rpc.CompactionResponse)

    def hash_kv(self, revision: int) -> Any:
        return self.call("Maintenance", "HashKV", rpc.HashKVRequest(revision=revision), rpc.HashKVResponse)


def _without_header(answer: bytes) -> bytes:
    """Return the raw bytes of a response without its header field."""
    assert answer[0] == 0x0A and answer[1] < 0x80
    return answer[2 + answer[1] :]


@pytest.fixture
def etcd(tmp_path: Path) -> Iterator[Etcd]:
    require_tool("etcd")
    server = Server(UPSTREAM_ETCD, tmp_path)
    server.start()
    peer = Etcd(server.endpoint)
    yield peer
    peer.channel.close()
    server.stop()
