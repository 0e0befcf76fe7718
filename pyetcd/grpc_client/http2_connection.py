"""A gRPC connection that runs any number of calls on one socket, in the calling thread.

grpcio passes each message from one thread to another, which costs several times as much CPU time.
"""

import select
import socket
import ssl
import time
from collections.abc import Callable, Iterable
from contextlib import suppress

from hpack import Encoder

from pyetcd.transport.http2 import frames

from .endpoints import Endpoint
from .response_parser import UNAVAILABLE, WINDOW, CallEnded, Http2Call, ResponseParser, UnparsableResponse
from .sockets import authority, open_socket

CONNECT_SECONDS = 5.0
READ_BYTES = 1 << 16  # This exceeds a TLS record, so no decrypted data stays behind where ``poll`` cannot see it.
CLOSED = "the connection was closed"
_NOT_READY = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class Http2Connection:
    """Never reconnects. If ``context`` is given, the connection uses TLS.

    The constructor raises OSError if it cannot connect. A later failure ends all calls with the status UNAVAILABLE.
    Requests are queued until the next ``flush``, which every wait includes. Deadlines are monotonic times.
    """

    def __init__(self, endpoint: Endpoint, context: ssl.SSLContext | None, timeout: float = CONNECT_SECONDS) -> None:
        if context is not None:
            context.set_alpn_protocols(["h2"])
        self._socket = open_socket(endpoint, context, timeout)
        self._socket.setblocking(False)
        with suppress(OSError):  # A Unix socket lacks this option.
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._poll = select.poll()
        self._parser = ResponseParser()
        self._next_stream = 1
        self._is_closed, self._is_secure = False, context is not None

    @property
    def is_ending(self) -> bool:
        return self._is_closed or self._parser.has_goaway

    def has_free_stream(self) -> bool:
        return len(self._parser.calls) < self._parser.settings[frames.MAX_CONCURRENT_STREAMS]

    def open(self, call: Http2Call, headers: bytes) -> None:
        """Start a call with the result of ``request_headers``. The connection must not be ending."""
        call.stream = self._next_stream
        self._next_stream += 2
        self._parser.calls[call.stream] = call
        self._parser.output += frames.header_frames(call.stream, headers, end_stream=False)

    def send(self, call: Http2Call, message: bytes, deadline: float, *, is_last: bool = False) -> bool:
        """Queue a request, unless the call has ended. Return False if flow control blocks it until the deadline."""
        parser, data, sent = self._parser, frames.PREFIX.pack(0, len(message)) + message, 0
        while sent < len(data) and call.status is None:
            if (room := self._room(call)) > 0:
                part = data[sent : sent + room]
                sent += len(part)
                parser.window -= len(part)
                call.credit -= len(part)
                flags = frames.END_STREAM if is_last and sent == len(data) else 0
                parser.output += frames.frame(frames.DATA, flags, call.stream, part)
            elif not self.wait_until(lambda: self._room(call) > 0 or call.status is not None, deadline):
                return False
        if is_last and sent < len(data):  # The server has responded early, and would keep the stream open.
            parser.output += frames.reset_frame(call.stream, frames.ErrorCode.CANCEL)
        return True

    def _room(self, call: Http2Call) -> int:
        parser = self._parser
        return min(parser.window, parser.settings[frames.INITIAL_WINDOW_SIZE] + call.credit, frames.MIN_MAX_FRAME)

    def send_ping(self) -> None:
        self._parser.has_ping_ack = False
        self._parser.output += frames.ping_frame(bytes(8))

    def reset(self, call: Http2Call, status: CallEnded) -> None:
        self._parser.reset(call.stream, status)

    def wait_until(self, condition: Callable[[], object], deadline: float) -> bool:
        """Receive until the condition holds. Return False if the deadline passes or the connection closes first."""
        is_late = False
        while not condition():
            if is_late or self._is_closed:
                return False
            self.receive(max(deadline - time.monotonic(), 0.0))
            is_late = time.monotonic() > deadline
        return True

    def receive(self, timeout: float) -> bool:
        """Flush, and process the data that arrives first within ``timeout``. Return whether there was any."""
        return self.wait(timeout) and self.read() > 0

    def receive_pending(self) -> None:
        """Process everything that has arrived, including the end of the connection, and send the replies."""
        while self.receive(0.0):
            pass

    def wait(self, timeout: float) -> bool:
        """Flush, and return whether the socket becomes ready within ``timeout``, which is rounded up to 1 ms."""
        self.flush()
        if self._is_closed:
            return False
        self._poll.register(self._socket, select.POLLIN | (select.POLLOUT if self._parser.output else 0))
        return bool(self._poll.poll(timeout * 1000))

    def read(self, limit: int = WINDOW) -> int:
        """Process the data that has arrived, up to about ``limit`` bytes, and return its size."""
        parts, size, failure = list[bytes](), 0, ""
        try:
            while size < limit:
                if not (part := self._socket.recv(READ_BYTES)):
                    raise ConnectionError(CLOSED)
                parts.append(part)
                size += len(part)
                if len(part) < READ_BYTES and not self._is_secure:  # TLS returns one record at a time.
                    break
        except _NOT_READY:
            pass
        except OSError as problem:
            failure = describe_failure(problem)
        try:
            self._parser.feed(b"".join(parts))
        except UnparsableResponse as problem:
            self.close(problem.details(), UnparsableResponse)
        if failure:
            self.close(self._parser.goaway_error or failure)
        return size

    def flush(self) -> None:
        """Write as much of the queued frames as the socket accepts without blocking."""
        output = self._parser.output
        try:
            while output:
                del output[: self._socket.send(output)]
        except _NOT_READY:
            pass
        except OSError as problem:
            self.close(self._parser.goaway_error or describe_failure(problem))

    def close(self, reason: str = CLOSED, error: type[CallEnded] = CallEnded) -> None:
        self._is_closed = True
        self._socket.close()
        self._parser.output.clear()
        for stream in list(self._parser.calls):
            self._parser.end(stream, error(UNAVAILABLE, reason))

    def interrupt(self) -> None:
        """Make the next read fail. Unlike the other methods, this one is thread-safe."""
        with suppress(OSError):
            socket.socket.shutdown(self._socket, socket.SHUT_RDWR)  # A TLS shutdown would wait for the server.


def request_headers(endpoint: Endpoint, path: str, metadata: Iterable[tuple[str, str]]) -> bytes:
    """Return the header block of a request. Any number of calls can use the same block."""
    fields = [
        (":method", "POST"),
        (":scheme", "https" if endpoint.secure else "http"),
        (":path", path),
        (":authority", authority(endpoint)),
        ("te", "trailers"),
        ("content-type", "application/grpc"),
        *metadata,
    ]
    # Fields that are marked as sensitive stay out of the HPACK table.
    return Encoder().encode([(name, value, True) for name, value in fields], huffman=False)


def describe_failure(problem: OSError) -> str:
    return str(problem) or type(problem).__name__
