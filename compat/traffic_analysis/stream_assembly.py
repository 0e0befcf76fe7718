"""Pair each request on a recorded gRPC stream with its response."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from pyetcd.conformance.case_format.schema import RPCS
from pyetcd.traffic_recording.records import (
    NO_STATUS,
    CallRecord,
    End,
    Origin,
    StreamClosed,
    StreamMessage,
    StreamOpened,
    UnaryCall,
    Undecoded,
)

WATCH, KEEP_ALIVE, RANGE_STREAM = (
    RPCS[name].path for name in ("Watch.Watch", "Lease.LeaseKeepAlive", "KV.RangeStream")
)


class WatchRecord(NamedTuple):
    """A message on a watch stream, or the end of that stream."""

    origin: Origin
    record: StreamMessage | StreamClosed


Assembled = UnaryCall | WatchRecord | Undecoded | End


def assemble(records: Iterable[CallRecord]) -> Iterator[Assembled]:
    """Yield the records of a traffic recording, with each streamed request and its response merged into one record.

    Each lease renewal and each server-streaming RPC becomes one UnaryCall. The messages of watch streams are not
    merged. If a stream is still open when the recording ends, the function treats the stream as closed at that time.
    """
    streams: dict[int, _Stream] = {}
    for record in records:
        if isinstance(record, UnaryCall | Undecoded):
            yield record
        elif isinstance(record, StreamOpened):
            streams[record.stream] = _Stream(record.origin)
        elif isinstance(record, End):
            for number, stream in streams.items():
                yield from stream.close(StreamClosed(record.time, number, NO_STATUS, ""))
            yield record
        elif record.stream not in streams:  # A recorder can lose the start of a stream.
            continue
        elif isinstance(record, StreamMessage):
            yield from streams[record.stream].add(record)
        else:
            yield from streams.pop(record.stream).close(record)


class _Stream:
    """The state of one recorded stream, which holds the requests that are still waiting for a complete response."""

    def __init__(self, origin: Origin) -> None:
        self._origin = origin
        self._requests: deque[StreamMessage] = deque()
        self._chunks: list[bytes] = []

    def add(self, message: StreamMessage) -> Iterator[Assembled]:
        if self._origin.path == WATCH:
            yield WatchRecord(self._origin, message)
        elif not message.is_response:
            self._requests.append(message)
        elif self._origin.path == RANGE_STREAM:
            self._chunks.append(message.body)
        elif self._origin.path == KEEP_ALIVE and self._requests:
            request = self._requests.popleft()
            yield UnaryCall(message.time, request.time, self._origin, request.body, message.body, 0, "")

    def close(self, closed: StreamClosed) -> Iterator[Assembled]:
        """End the stream, and yield the requests that were still waiting for a complete response.

        A stream such as LeaseKeepAlive can have several unanswered requests, but gRPC reports only one status for the
        entire stream. The oldest unanswered request gets that status, and the other requests get no status.
        """
        if self._origin.path == WATCH:
            yield WatchRecord(self._origin, closed)
        code, error = closed.code, closed.error
        if self._origin.path == KEEP_ALIVE and not code:
            code = NO_STATUS
        for request in self._requests:
            # Concatenated protobuf messages are parsed as one merged message, so chunk boundaries do not matter.
            response = b"" if code else b"".join(self._chunks)
            yield UnaryCall(closed.time, request.time, self._origin, request.body, response, code, error)
            code, error = NO_STATUS, ""
