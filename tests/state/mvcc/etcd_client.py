"""A gRPC client for upstream etcd, and a fixture that starts an etcd server for the client."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.mvcc import Query
from tests.clusters.raw_requests import KeyValueClient
from tests.servers import UPSTREAM_ETCD, Server
from tests.upstream_tools import require_tool


class Etcd(KeyValueClient):
    """A gRPC client for an etcd server that uses pyetcd's protobuf messages."""

    def txn(self, ops: list[Any]) -> int:
        return int(self.call("KV/Txn", rpc.TxnRequest(success=ops), rpc.TxnResponse).header.revision)

    def grant(self, lease: int) -> None:
        super().grant(3600, lease)

    def delete(self, key: bytes, end: bytes) -> Any:
        request = rpc.DeleteRangeRequest(key=key, range_end=end)
        return self.call("KV/DeleteRange", request, rpc.DeleteRangeResponse)

    def range(self, q: Query) -> bytes:
        request = rpc.RangeRequest(
            key=q.key, range_end=q.end, limit=q.limit, revision=q.revision, sort_order=q.order, sort_target=q.target,
            keys_only=q.keys_only, count_only=q.count_only, min_mod_revision=q.min_mod, max_mod_revision=q.max_mod,
            min_create_revision=q.min_create, max_create_revision=q.max_create,
        )  # fmt: skip
        return _without_header(self.call("KV/Range", request, None))


def _without_header(answer: bytes) -> bytes:
    """Return the raw bytes of a response without its header field."""
    assert answer[0] == 0x0A and answer[1] < 0x80
    return answer[2 + answer[1] :]


@pytest.fixture
def etcd(tmp_path: Path) -> Iterator[Etcd]:
    require_tool("etcd")
    server = Server(UPSTREAM_ETCD, tmp_path)
    server.start()
    peer = Etcd(server.endpoint, wait_for_ready=True)
    yield peer
    peer.channel.close()
    server.stop()
