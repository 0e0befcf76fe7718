"""A long-running streaming RPC whose many small messages are read in batches.

This module bypasses grpcio to save CPU time, because grpcio passes each message separately from one thread to another.
A backup process that watches 1,000 changes per second uses 185 ms of CPU time per second with grpcio, and 18 ms with
this module (``python -m tests.backup.bench``).
"""

from __future__ import annotations

import select
import socket
import ssl
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress

from hpack import Encoder

from pyetcd.transport.http2.frames import (
    DATA,
    INITIAL_WINDOW_SIZE,
    PREFACE,
    PREFIX,
    frame,
    header_frames,
    ping_frame,
    settings_frame,
    window_frame,
)

from .endpoints import Endpoint
from .response_parser import STREAM, UNAVAILABLE, CallEnded, Messages, ResponseParser
from .sockets import authority, open_socket

WINDOW = 4 << 20
"""The flow control window: the number of bytes that the server may send before they are read."""
MAX_READ_BYTES = 1 << 20
"""The maximum number of bytes in one read."""
LARGE_READ_BYTES = 1 << 16
"""After a read of this many bytes, more data is expected, so the next read does not pause."""
CONNECT_SECONDS = 5.0
SILENT_SECONDS = 10.0  # the server rejects more than one ping per 5 s
PING_SECONDS = 5.0
IDLE_SECONDS = 0.25


class BatchedStream:
    """A streaming RPC that runs on a dedicated connection and yields its response messages in batches.

    The constructor raises CallEnded if it cannot connect or send the request. The iteration raises CallEnded when the
    server ends the RPC or the connection is lost.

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
        self._parser = ResponseParser(messages)
        self._received_at = time.monotonic()
        self._pinged_at = 0.0  # 0 unless a ping is unanswered
        self._last_read_size = 0  # size of the previous read, in bytes
        if context is not None:
            context.set_alpn_protocols(["h2"])
        try:
            self._socket = open_socket(endpoint, context, CONNECT_SECONDS)
            self._send(_encode_request(endpoint, path, request, metadata))
        except OSError as problem:
            raise _unavailable_error(problem) from None
        self._readable = select.poll()
        self._readable.register(self._socket, select.POLLIN)

    def cancel(self) -> None:
        """Cancel the RPC. This method is thread-safe."""
        with suppress(OSError):
            socket.socket.shutdown(self._socket, socket.SHUT_RDWR)  # a TLS shutdown would wait for the server

    def send(self, message: bytes) -> None:
        """Send another small request, from the thread that iterates. Raises CallEnded."""
        try:
            self._send(_data_frame(message))
        except OSError as problem:
            raise _unavailable_error(problem) from None

    def __iter__(self) -> Iterator[list[bytes]]:
        """Yield batches of messages, and an empty batch after IDLE_SECONDS without a message."""
        with self._socket:
            while self._parser.final_status is None:
                try:
                    data = self._receive()
                    messages = self._parser.feed(data)
                    self._send(self._parser.replies)
                except OSError as problem:
                    raise _unavailable_error(problem) from None
                self._parser.replies.clear()
                yield messages
        raise self._parser.final_status

    def _receive(self) -> bytes:
        """Wait until data arrives, pause briefly so that more data can accumulate, and return the bytes received.

        The method skips the pause if it received a large amount of data the last time it was called.

        Raises OSError if the connection is closed or fails, or if the server does not respond to a ping.
        """
        if self._last_read_size < MAX_READ_BYTES and not self._wait():
            return b""
        self._received_at, self._pinged_at = time.monotonic(), 0.0
        if self._pause and self._last_read_size < LARGE_READ_BYTES:
            time.sleep(self._pause)
        parts, size = list[bytes](), 0
        self._socket.settimeout(0)
        with suppress(BlockingIOError, ssl.SSLWantReadError):
            while size < MAX_READ_BYTES:  # TLS returns one record at a time
                if not (part := self._socket.recv(MAX_READ_BYTES)):
                    if parts:
                        break
                    raise ConnectionError("the connection was closed")
                parts.append(part)
                size += len(part)
        self._last_read_size = size
        return b"".join(parts)

    def _wait(self) -> bool:
        """Return whether the socket becomes readable within IDLE_SECONDS, and ping a server that stays silent.

        Raises OSError if the ping cannot be sent, or if the server does not respond within PING_SECONDS.
        """
        if self._readable.poll(IDLE_SECONDS * 1000):
            return True
        now = time.monotonic()
        if self._pinged_at and now > self._pinged_at + PING_SECONDS:
            raise TimeoutError("the server did not respond to a keepalive ping")
        if not self._pinged_at and now > self._received_at + SILENT_SECONDS:
            self._send(ping_frame(bytes(8)))
            self._pinged_at = now
        return False

    def _send(self, data: bytes | bytearray) -> None:
        if data:
            self._socket.settimeout(PING_SECONDS)
            self._socket.sendall(data)


def request_fields(endpoint: Endpoint, path: str, metadata: Iterable[tuple[str, str]]) -> list[tuple[str, str]]:
    return [
        (":method", "POST"),
        (":scheme", "https" if endpoint.secure else "http"),
        (":path", path),
        (":authority", authority(endpoint)),
        ("te", "trailers"),
        ("content-type", "application/grpc"),
        *metadata,
    ]


def _encode_request(endpoint: Endpoint, path: str, request: bytes, metadata: Iterable[tuple[str, str]]) -> bytes:
    """Return the HTTP/2 connection preface followed by the complete request."""
    fields = request_fields(endpoint, path, metadata)
    return b"".join(
        (
            PREFACE,
            settings_frame({INITIAL_WINDOW_SIZE: WINDOW}),
            window_frame(0, WINDOW),
            header_frames(STREAM, Encoder().encode(fields), end_stream=False),
            _data_frame(request),
        )
    )


def _data_frame(message: bytes) -> bytes:
    return frame(DATA, 0, STREAM, PREFIX.pack(0, len(message)) + message)


def _unavailable_error(problem: OSError) -> CallEnded:
    return CallEnded(UNAVAILABLE, str(problem) or type(problem).__name__)
