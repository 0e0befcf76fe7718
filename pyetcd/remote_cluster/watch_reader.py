"""The reader through which migration, backup and ``pyetcd top`` watch all keys of a cluster."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from itertools import chain
from math import inf

import grpc

from pyetcd.grpc_client.batched_stream import BatchedStream
from pyetcd.grpc_client.response_parser import CallEnded
from pyetcd.pb import rpc_pb2 as rpc

from .client import WATCH, ClusterClient, error_message
from .watch_fragments import FragmentingReader

PROGRESS_REQUEST = rpc.WatchRequest(progress_request=rpc.WatchProgressRequest()).SerializeToString()
CHOSEN_WATCH_ID = 1
"""A member uses this ID, but etcd's gRPC proxy assigns its own. The proxy of etcd 3.4 crashes on a progress request."""
BATCH_SECONDS = 0.1  # A pause for readers that value CPU time above latency.


class WatchReader:
    """One watch on a connection of its own. Large responses arrive as fragments, which this process creates.

    Args:
        start: The first revision, or 0 for the next change.
        pause: The seconds for which responses accumulate before they are read.
        timeout: The seconds without a response after which the watch fails with DEADLINE_EXCEEDED.
        wants_progress: Is called several times a second, and returns whether to send a progress request.
            No request is sent to a proxy.
    """

    def __init__(
        self,
        source: ClusterClient,
        start: int = 0,
        *,
        pause: float = 0.0,
        timeout: float = inf,
        wants_progress: Callable[[], bool] | None = None,
    ) -> None:
        self._source = source
        self._start = start
        self._pause = pause
        self._timeout = timeout
        self._wants_progress = wants_progress
        self._call: BatchedStream | None = None
        self._is_canceled = False

    def cancel(self) -> None:
        """End the iteration, possibly with an error. Any thread can call this method at any time."""
        self._is_canceled = True
        if self._call is not None:
            self._call.cancel()

    def __iter__(self) -> Iterator[rpc.WatchResponse]:
        return map(rpc.WatchResponse.FromString, chain.from_iterable(self.batches()))

    def batches(self) -> Iterator[list[bytes]]:
        """Open the watch, and yield the encoded responses. Raises grpc.RpcError, ClusterError or OSError."""
        source, endpoint = self._source, self._source.endpoint
        create = rpc.WatchCreateRequest(key=b"\0", range_end=source.end_of_keys, start_revision=self._start)
        create.progress_notify, create.fragment = self._wants_progress is not None, source.needs_fragments
        if self._wants_progress is not None and not source.is_kine:  # kine rejects a chosen ID.
            create.watch_id = CHOSEN_WATCH_ID
        request = rpc.WatchRequest(create_request=create)
        try:
            self._call = source.batched_stream(WATCH, request, FragmentingReader(), self._pause)
            yield from self._read(self._call, create.watch_id)
        except grpc.RpcError as error:
            if not self._is_canceled:
                # Only the server can split a response that exceeds its own limit of 2 GiB, or that of a proxy.
                source.needs_fragments = "larger than max" in error_message(error) or "too large" in error_message(
                    error
                )
                source.record_failure(endpoint, error)
            raise
        finally:
            self.cancel()

    def _read(self, call: BatchedStream, watch_id: int) -> Iterator[list[bytes]]:
        is_direct: bool | None = None
        deadline = time.monotonic() + self._timeout
        for batch in call:
            if self._is_canceled:
                return
            if batch:
                if is_direct is None:
                    is_direct = not watch_id or rpc.WatchResponse.FromString(batch[0]).watch_id == watch_id
                yield batch
                deadline = time.monotonic() + self._timeout
            elif time.monotonic() > deadline:
                raise CallEnded(grpc.StatusCode.DEADLINE_EXCEEDED, f"a watch got no response for {self._timeout:.0f} s")
            if self._wants_progress is not None and self._wants_progress() and is_direct:
                call.send(PROGRESS_REQUEST)
