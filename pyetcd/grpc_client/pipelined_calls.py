"""Many concurrent calls of one unary RPC, on a connection that one thread reads and writes.

grpcio passes each call through several threads, which costs CPU time and blurs the gaps between the requests.
"""

from __future__ import annotations

import socket
import ssl
import struct
import time
import weakref
from collections.abc import Callable, Iterable
from contextlib import suppress

import grpc

from .endpoints import Endpoint
from .http2_connection import CLOSED, CONNECT_SECONDS, Http2Connection, request_headers
from .response_parser import OK, UNAVAILABLE, CallBroken, CallEnded, CallRefused, Http2Call

MAX_CALLS = 1_000_000  # A connection has a limited number of stream IDs.
SOCKET_TICK = 0.001  # The timeout of a socket is rounded up to a multiple of this.
BUFFER_BYTES = 1 << 15  # Requests that arrive together cost both sides less CPU time.


class CallAbandoned(CallEnded):
    """The client has stopped waiting. The request can still arrive if it has left this machine."""


class PendingCall(Http2Call):
    """Has the methods of grpcio's futures. Only ``exception`` sends the buffered requests and reads responses."""

    def __init__(self, connection: PipelinedCalls, deadline: float) -> None:
        super().__init__()
        self.deadline = deadline
        self._connection = connection

    def exception(self, timeout: float | None = None) -> CallEnded | None:
        self._connection.flush()
        if self.status is None and timeout is None:
            self._connection.wait_or_abandon(lambda: self.status is not None, self.deadline)
        elif self.status is None and timeout is not None:
            self._wait(timeout)
        if self.status is None:
            raise grpc.FutureTimeoutError
        if self.status.code() is not OK:
            return self.status
        return None if self.messages else CallBroken(UNAVAILABLE, "the server reported success without a response")

    def _wait(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while self.status is None and (left := end - time.monotonic()) > SOCKET_TICK:
            self._connection.receive(left - SOCKET_TICK)
        if self.status is None:
            if (left := end - time.monotonic()) > 0:
                time.sleep(left)
            self._connection.receive(0.0)

    def result(self) -> bytes:
        if (error := self.exception()) is not None:
            raise error
        return self.messages[0]


class PipelinedCalls(Http2Connection):
    """The constructor raises OSError.

    If the connection ends during a call, also through a crash, it is reset, so the kernel stops sending the request.
    """

    def __init__(
        self, endpoint: Endpoint, path: str, metadata: Iterable[tuple[str, str]], context: ssl.SSLContext | None
    ) -> None:
        super().__init__(endpoint, context)
        self._close_socket = weakref.finalize(self, self._socket.close)
        self._set_reset_on_close(True)
        self._headers = request_headers(endpoint, path, metadata)
        self.wait_or_abandon(lambda: self._parser.has_settings, time.monotonic() + CONNECT_SECONDS)

    def accepts_calls(self) -> bool:
        self.receive_pending()
        return not self.is_ending and self._next_stream < 2 * MAX_CALLS

    def ping(self, timeout: float) -> bool:
        """Return whether the server responds in time and accepts calls. etcd allows few pings between two calls."""
        self.send_ping()
        self.wait_or_abandon(lambda: self._parser.has_ping_ack, time.monotonic() + timeout)
        return self.accepts_calls()

    def close(self, reason: str = CLOSED, error: type[CallEnded] = CallEnded) -> None:
        self._set_reset_on_close(bool(self._parser.calls))
        self._close_socket.detach()
        super().close(reason, error)

    def abandon(self) -> None:
        self.close("the server did not respond in time", CallAbandoned)

    def _set_reset_on_close(self, resets: bool) -> None:
        with suppress(OSError):
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))

    def start(self, request: bytes, timeout: float) -> PendingCall:
        """Buffer a request, after waiting for the server's limits. An error becomes the result of the call."""
        call = PendingCall(self, time.monotonic() + timeout)
        self.wait_or_abandon(self.has_free_stream, call.deadline)
        if self.is_ending:
            call.status = CallRefused(UNAVAILABLE, "the connection accepts no further requests")
            return call
        self.open(call, self._headers)
        if not self.send(call, request, call.deadline, is_last=True):
            self.abandon()
        elif len(self._parser.output) >= BUFFER_BYTES:
            self.flush()
        return call

    def wait_or_abandon(self, condition: Callable[[], bool], deadline: float) -> None:
        if not self.wait_until(condition, deadline):
            self.abandon()
