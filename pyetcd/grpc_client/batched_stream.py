"""A long-running streaming RPC whose many small messages are read in batches.

This module bypasses grpcio to save CPU time, because grpcio passes each message separately from one thread to another.
A backup process that watches 1,000 changes per second uses 185 ms of CPU time per second with grpcio, and 18 ms with
this module (``python -m tests.backup.bench``).
"""

from __future__ import annotations

import ssl
import time
from collections.abc import Iterable, Iterator
from contextlib import closing

import grpc

from .endpoints import Endpoint
from .http2_connection import Http2Connection, describe_failure, request_headers
from .response_parser import UNAVAILABLE, CallEnded, Http2Call, Messages, UnparsableResponse

MAX_READ_BYTES = 1 << 20
"""The maximum number of bytes in one read."""
LARGE_READ_BYTES = 1 << 16
"""After a read of this many bytes, more data is expected, so the next read does not pause."""
SILENT_SECONDS = 10.0  # the server rejects more than one ping per 5 s
PING_SECONDS = 5.0
IDLE_SECONDS = 0.25


class BatchedStream:
    """A streaming RPC that runs on a dedicated connection and yields its response messages in batches.

    The constructor raises CallEnded if it cannot connect. The iteration raises CallEnded when the server ends the RPC
    or the connection is lost.

    If ``context`` is given, the connection uses TLS. ``pause`` is the number of seconds to wait for more messages after
    the first message of a batch arrives.
    """

    def __init__(
        self,
        endpoint: Endpoint,
        path: str,
        request: bytes,
        metadata: Iterable[tuple[str, str]] = (),
        context: ssl.SSLContext | None = None,
        pause: float = 0.1,
        messages: Messages | None = None,
    ) -> None:
        self._pause = pause
        self._received_at = time.monotonic()
        self._pinged_at = 0.0  # 0 unless a ping is unanswered
        self._last_read_size = 0  # size of the previous read, in bytes
        try:
            self._connection = Http2Connection(endpoint, context)
        except OSError as problem:
            raise CallEnded(UNAVAILABLE, describe_failure(problem)) from None
        self._call = Http2Call(messages)
        self._connection.open(self._call, request_headers(endpoint, path, metadata))
        self.send(request)

    def cancel(self) -> None:
        """Cancel the RPC. This method is thread-safe."""
        self._connection.interrupt()

    def send(self, message: bytes) -> None:
        """Send another request, from the thread that iterates. A failure ends the iteration."""
        if not self._connection.send(self._call, message, time.monotonic() + PING_SECONDS):
            self._connection.close("the server does not read the requests of the stream")
        self._connection.flush()

    def __iter__(self) -> Iterator[list[bytes]]:
        """Yield batches of messages, and an empty batch after IDLE_SECONDS without a message."""
        call = self._call
        with closing(self._connection):
            while call.status is None or call.messages:
                if not call.messages:
                    self._receive()
                batch = list(call.messages)
                call.messages.clear()
                yield batch
        if isinstance(call.status, UnparsableResponse):  # Unlike UNAVAILABLE, this code does not suggest an outage.
            raise CallEnded(grpc.StatusCode.INTERNAL, call.status.details())
        raise call.status

    def _receive(self) -> None:
        """Wait until data arrives, pause briefly so that more data can accumulate, and read it."""
        if not self._connection.wait(IDLE_SECONDS):
            self._check_silence()
            return
        self._received_at, self._pinged_at = time.monotonic(), 0.0
        if self._pause and self._last_read_size < LARGE_READ_BYTES:
            time.sleep(self._pause)
        self._last_read_size = self._connection.read(MAX_READ_BYTES)
        self._connection.flush()  # The server can then send more while the caller processes the batch.

    def _check_silence(self) -> None:
        """Ping a server that stays silent, and close the connection if it does not respond within PING_SECONDS."""
        now = time.monotonic()
        if self._pinged_at and now > self._pinged_at + PING_SECONDS:
            self._connection.close("the server did not respond to a keepalive ping")
        elif not self._pinged_at and now > self._received_at + SILENT_SECONDS:
            self._connection.send_ping()
            self._connection.flush()
            self._pinged_at = now
