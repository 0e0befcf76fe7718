"""A long-lived LeaseKeepAlive stream to the source, which carries the renewals of many clients."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from queue import Empty, SimpleQueue
from typing import Any

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.errors import ClusterUnavailable
from pyetcd.remote_cluster.leases import KEEP_ALIVE

RESPONSE_SECONDS = 3.0
IDLE_SECONDS = 30.0
POLL_SECONDS = 0.25


class RenewalStream:
    """A stream for one thread at a time. The stream closes itself if it is idle or the source stops responding."""

    def __init__(self, source: ClusterClient, *, logs_in: bool) -> None:
        self.endpoint = source.endpoint
        self.logs_in = logs_in
        self._outbox: SimpleQueue[bytes] = SimpleQueue()
        self._deadline = time.monotonic() + IDLE_SECONDS
        self._call: Any = None  # The generator can run before the next statement has finished.
        self._call = source.stream(KEEP_ALIVE, self._requests(), logs_in=logs_in)

    @property
    def is_open(self) -> bool:
        return self._call is None or bool(self._call.is_active())

    def close(self) -> None:
        if self._call is not None:
            self._call.cancel()

    def renew(self, leases: Sequence[int]) -> Iterator[bytes]:
        """Yield the serialized response for each lease, in order. Raises grpc.RpcError or ClusterUnavailable."""
        for lease in leases:
            self._outbox.put(rpc.LeaseKeepAliveRequest(ID=lease).SerializeToString())
        for _ in leases:
            self._deadline = time.monotonic() + RESPONSE_SECONDS
            if (body := next(self._call, None)) is None:
                raise ClusterUnavailable(f"{self.endpoint} closed the lease renewal stream")
            yield body
        self._deadline = time.monotonic() + IDLE_SECONDS

    def _requests(self) -> Iterator[bytes]:
        # gRPC runs this generator on its own thread, which can therefore end a read that has no timeout.
        while self.is_open:
            try:
                yield self._outbox.get(timeout=POLL_SECONDS)
            except Empty:
                if time.monotonic() > self._deadline:
                    self.close()
