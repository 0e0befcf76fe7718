"""Plain gRPC requests without an etcd client, so that errors arrive unchanged and nothing is retried."""

from __future__ import annotations

import queue
from collections.abc import Iterator
from typing import Any

import grpc

from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.raw_requests import Connection

PATIENCE = 60
HAS_LEADER = (("hasleader", "true"),)


class Raw(Connection):
    """A connection whose requests return futures."""

    def __init__(self, endpoint: str) -> None:
        super().__init__(endpoint, wait_for_ready=True)

    def put(self, key: str, value: str = "", *, lease: int = 0, metadata: Any = ()) -> Any:
        request = rpc.PutRequest(key=key.encode(), value=value.encode(), lease=lease)
        return self.start("KV/Put", request, rpc.PutResponse, metadata)

    def get(self, key: str, *, revision: int = 0, metadata: Any = ()) -> Any:
        request = rpc.RangeRequest(key=key.encode(), revision=revision)
        return self.start("KV/Range", request, rpc.RangeResponse, metadata)

    def watch(self, key: str, metadata: Any = ()) -> Watching:
        return Watching(self.channel, rpc.WatchCreateRequest(key=key.encode(), progress_notify=True), metadata)


class Watching:
    """An iterator over the responses of a stream with a single watch."""

    def __init__(self, channel: grpc.Channel, create: rpc.WatchCreateRequest, metadata: Any) -> None:
        self._asked: queue.SimpleQueue[rpc.WatchRequest | None] = queue.SimpleQueue()
        self._asked.put(rpc.WatchRequest(create_request=create))
        call = channel.stream_stream(
            "/etcdserverpb.Watch/Watch", rpc.WatchRequest.SerializeToString, rpc.WatchResponse.FromString
        )
        self._responses: Iterator[rpc.WatchResponse] = call(
            iter(self._asked.get, None), timeout=PATIENCE, metadata=metadata, wait_for_ready=True
        )
        self._responses.add_callback(self.close)  # Ends the thread in which gRPC waits for the next request.
        assert next(self).created

    def __next__(self) -> rpc.WatchResponse:
        return next(self._responses)

    def ask_progress(self) -> None:
        self._asked.put(rpc.WatchRequest(progress_request=rpc.WatchProgressRequest()))

    def close(self) -> None:
        self._asked.put(None)


def error_message(call: Any) -> str:
    """Wait for a request that must fail, and return its error message."""
    failure = call.exception()
    assert isinstance(failure, grpc.RpcError)
    return str(failure.details())  # type: ignore[attr-defined]
