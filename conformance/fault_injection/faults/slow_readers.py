"""A fault in which a client reads a watch stream so slowly that its undelivered events are compacted."""

from __future__ import annotations

import queue
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import islice

import grpc
from pyetcd.grpc_client.channel import open_channel
from pyetcd.grpc_client.endpoints import Endpoint
from pyetcd.pb import rpc_pb2

from ...watch_stream_checker import WatchStreamChecker
from ...wire.client import close_channel, decode
from ..guarantees import RELIABLE, Violated
from ..sandbox.node import Node
from .target_member import FaultTarget

KEY, VALUE = b"for-slow-readers", bytes(4000)
WATCHERS, UNREAD_PUTS, READS_PER_PUT = 300, 20, 30
STREAM_SECONDS, READ_SECONDS = 7.0, 0.003


@contextmanager
def small_window_channel(node: Node) -> Iterator[grpc.Channel]:
    """Yield a gRPC channel to ``node`` that buffers only a small amount of unread data.

    When the client stops reading, the server soon cannot send any more data.
    """
    # Disabling the BDP probe keeps the HTTP/2 flow control window from growing.
    channel = open_channel(Endpoint(node.endpoint, False, ""), None, {"grpc.http2.bdp_probe": 0})
    try:
        yield channel
    finally:
        close_channel(channel)


def slow_readers(target: FaultTarget) -> None:
    """Compact the store while watchers lag behind, and check that no watcher skips an event.

    The server may cancel a lagging watcher because of the compaction.

    Raises Violated if a watcher receives an event but has missed an earlier event.
    """
    checker = WatchStreamChecker(target.workload.load.kubernetes)
    with _stream_with_many_watchers(target.node, checker) as responses:
        written = [target.node.put(KEY, VALUE) for _ in range(UNREAD_PUTS)]
        target.compact(target.workload.save_history())
        received = _read_slowly(responses, target.node, written)
    for revisions in received.values():
        if missed := [each for each in written if each < max(revisions) and each not in revisions]:
            raise Violated(
                RELIABLE, f"a slow watcher received revision {max(revisions)} but missed revision {missed[0]}"
            )
    for rule, text in checker.violations.items():
        raise Violated(rule.guarantee, f"a slow watcher: {text}")


@contextmanager
def _stream_with_many_watchers(node: Node, checker: WatchStreamChecker) -> Iterator[Iterator[rpc_pb2.WatchResponse]]:
    def receive(body: bytes) -> rpc_pb2.WatchResponse:
        checker.receive(response := decode(rpc_pb2.WatchResponse, body))
        if any((event.kv.key, event.kv.value) != (KEY, VALUE) for event in response.events):
            raise Violated(RELIABLE, "a slow watcher received a key or value that no client had written")
        return response

    requests: queue.SimpleQueue[bytes | None] = queue.SimpleQueue()
    create = rpc_pb2.WatchRequest(create_request={"key": KEY, "start_revision": node.get().header.revision + 1})
    with small_window_channel(node) as channel, ExitStack() as stack:
        stack.callback(requests.put, None)
        call = channel.stream_stream("/etcdserverpb.Watch/Watch")(iter(requests.get, None), timeout=STREAM_SECONDS)
        for _ in range(WATCHERS):
            requests.put(create.SerializeToString())
            checker.send(create)
        list(islice(responses := map(receive, call), WATCHERS))
        yield responses


def _read_slowly(responses: Iterator[rpc_pb2.WatchResponse], node: Node, written: list[int]) -> dict[int, set[int]]:
    """Read watch responses slowly until the stream ends, and return the received revisions by watch ID.

    The function keeps sending puts to ``node`` while it reads, and appends their revisions to ``written``.
    """
    received: dict[int, set[int]] = defaultdict(set)
    with suppress(grpc.RpcError):
        for number, response in enumerate(responses):
            for event in response.events:
                received[response.watch_id].add(event.kv.mod_revision)
            if number % READS_PER_PUT == 0:
                written.append(node.put(KEY, VALUE))
            time.sleep(READ_SECONDS)
    return received
