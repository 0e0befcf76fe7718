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
from hpack import Decoder, Encoder, HPACKError

from pyetcd.transport.http2 import frames

from .batched_stream import CONNECT_SECONDS, WINDOW, request_fields
from .endpoints import Endpoint
from .response_parser import NO_STATUS, UNAVAILABLE, CallEnded, status_of
from .sockets import open_socket

MAX_CALLS = 1_000_000  # A connection has a limited number of stream IDs.
MAX_RESPONSE = 1 << 30
SOCKET_TICK = 0.001  # The timeout of a socket is rounded up to a multiple of this.
BUFFER_BYTES = 1 << 15  # Requests that arrive together cost both sides less CPU time.


class CallRefused(CallEnded):
    """The server has not processed the request, and never will."""


class CallAbandoned(CallEnded):
    """The client has stopped waiting. The request can still arrive if it has left this machine."""


class PendingCall:
    """Has the methods of grpcio's futures. Only ``exception`` sends the buffered requests and reads responses."""

    def __init__(self, connection: PipelinedCalls, deadline: float) -> None:
        self.status: CallEnded | None = None
        self.body = b""
        self.has_end_stream = False
        self.window_used = 0
        self.deadline = deadline
        self._connection = connection

    def exception(self, timeout: float | None = None) -> CallEnded | None:
        self._connection.flush()
        if timeout is None:
            self._connection.wait_until(lambda: self.status is not None, self.deadline)
        elif self.status is None:
            self._wait(timeout)
        if self.status is None:
            raise grpc.FutureTimeoutError
        return None if self.status.code() is grpc.StatusCode.OK else self.status

    def _wait(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while self.status is None and (left := end - time.monotonic()) > SOCKET_TICK:
            self._connection.read(left - SOCKET_TICK)
        if self.status is None:
            if (left := end - time.monotonic()) > 0:
                time.sleep(left)
            self._connection.read(0.0)

    def result(self) -> bytes:
        if (error := self.exception()) is not None:
            raise error
        return self.body[frames.PREFIX.size :]


class PipelinedCalls:
    """Never reconnects. The constructor raises OSError.

    If the connection ends during a call, also through a crash, it is reset, so the kernel stops sending the request.
    """

    def __init__(
        self, endpoint: Endpoint, path: str, metadata: Iterable[tuple[str, str]], context: ssl.SSLContext | None
    ) -> None:
        if context is not None:
            context.set_alpn_protocols(["h2"])
        self._socket = open_socket(endpoint, context, CONNECT_SECONDS)
        self._close_socket = weakref.finalize(self, self._socket.close)
        with suppress(OSError):  # A Unix socket lacks this option.
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._set_reset_on_close(True)
        encoder = Encoder()
        encoder.header_table_size = 0  # Without a table, every request can repeat the same bytes.
        self._request_headers = encoder.encode(request_fields(endpoint, path, metadata), huffman=False)
        self._decoder = Decoder()
        self._calls: dict[int, PendingCall] = {}
        self._settings = {frames.INITIAL_WINDOW_SIZE: frames.DEFAULT_WINDOW, frames.MAX_CONCURRENT_STREAMS: MAX_CALLS}
        self._stream, self._window, self._received = -1, frames.DEFAULT_WINDOW, 0
        self._input = self._headers = b""
        self._has_settings = self._is_ending = self._has_ping_ack = False
        self._output = bytearray(frames.PREFACE + frames.settings_frame({frames.INITIAL_WINDOW_SIZE: MAX_RESPONSE}))
        self._output += frames.window_frame(0, WINDOW)
        self.wait_until(lambda: self._has_settings, time.monotonic() + CONNECT_SECONDS)

    def accepts_calls(self) -> bool:
        self.read(0.0)
        self.flush()
        return not self._is_ending and self._stream < 2 * MAX_CALLS

    def ping(self, timeout: float) -> bool:
        """Return whether the server responds in time and accepts calls. etcd allows few pings between two calls."""
        self._has_ping_ack = False
        self._output += frames.ping_frame(bytes(8), ack=False)
        self.wait_until(lambda: self._has_ping_ack, time.monotonic() + timeout)
        return self.accepts_calls()

    def close(self, reason: str = "the connection was closed", error: type[CallEnded] = CallEnded) -> None:
        self._is_ending = True
        self._set_reset_on_close(bool(self._calls))
        self._close_socket()
        for stream in list(self._calls):
            self._end(stream, error(UNAVAILABLE, reason))

    def abandon(self) -> None:
        self.close("the server did not respond in time", CallAbandoned)

    def _set_reset_on_close(self, resets: bool) -> None:
        with suppress(OSError):
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))

    def start(self, request: bytes, timeout: float) -> PendingCall:
        """Buffer a request, after waiting for the server's limits. An error becomes the result of the call."""
        call = PendingCall(self, time.monotonic() + timeout)
        self.wait_until(lambda: len(self._calls) < self._settings[frames.MAX_CONCURRENT_STREAMS], call.deadline)
        if self._is_ending:
            call.status = CallRefused(UNAVAILABLE, "the connection accepts no further requests")
            return call

        def room() -> int:
            return min(
                self._window, self._settings[frames.INITIAL_WINDOW_SIZE] - call.window_used, frames.MIN_MAX_FRAME
            )

        stream = self._stream = self._stream + 2
        self._calls[stream] = call
        self._output += frames.header_frames(stream, self._request_headers, end_stream=False)
        data = frames.PREFIX.pack(0, len(request)) + request
        sent = 0
        while sent < len(data):
            self.wait_until(lambda: room() > 0 or call.status is not None, call.deadline)
            if call.status is not None:
                self._output += frames.reset_frame(stream, frames.ErrorCode.CANCEL)
                break
            part = data[sent : sent + room()]
            sent += len(part)
            self._window -= len(part)
            call.window_used += len(part)
            self._output += frames.frame(frames.DATA, frames.END_STREAM * (sent == len(data)), stream, part)
        if len(self._output) >= BUFFER_BYTES:
            self.flush()
        return call

    def wait_until(self, condition: Callable[[], bool], deadline: float) -> None:
        """Read until the condition holds or the connection is closed, which happens at the deadline."""
        while not condition() and self._close_socket.alive:
            self.flush()
            self.read(max(deadline - time.monotonic(), 0.0))
            if time.monotonic() > deadline and not condition():
                self.abandon()

    def read(self, seconds: float) -> None:
        try:
            self._socket.settimeout(seconds)
            while data := self._socket.recv(1 << 16):
                self._parse(self._input + data)
                self._socket.settimeout(0)
            self.close()
        except (BlockingIOError, TimeoutError, ssl.SSLWantReadError):
            return
        except (OSError, ValueError, struct.error, HPACKError, frames.HTTP2ConnectionError) as error:
            self.close(str(error))

    def flush(self) -> None:
        output, self._output = self._output, bytearray()
        try:
            if output:
                self._socket.settimeout(CONNECT_SECONDS)
                self._socket.sendall(output)
        except TimeoutError:
            self.abandon()
        except OSError as error:
            self.close(str(error))

    def _parse(self, data: bytes) -> None:
        offset = 0
        while (begin := offset + frames.FRAME_HEADER_SIZE) <= len(data):
            word, flags, stream = frames.read_frame_header(data, offset)
            if begin + (word >> 8) > len(data):
                break
            offset = begin + (word >> 8)
            if stream:
                self._handle_stream_frame(word & 0xFF, flags, stream, data[begin:offset])
            else:
                self._handle_connection_frame(word & 0xFF, flags, data[begin:offset])
        self._input = data[offset:]
        if self._received > WINDOW // 2:
            self._output += frames.window_frame(0, self._received)
            self._received = 0

    def _handle_stream_frame(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        call = self._calls.get(stream)
        if kind == frames.DATA:
            self._received += len(payload)
            if call is not None:
                call.body += frames.unpadded(flags, payload)
        elif kind in (frames.HEADERS, frames.CONTINUATION):
            self._headers += frames.header_fragment(stream, flags, payload)[0] if kind == frames.HEADERS else payload
            if flags & frames.END_HEADERS:
                block, self._headers = self._headers, b""
                self._end(stream, status_of(dict(self._decoder.decode(block, raw=True))))
        elif kind == frames.WINDOW_UPDATE and call is not None:
            call.window_used -= frames.read_u32(payload, 0)[0]
        elif kind == frames.RST_STREAM:
            code = frames.read_u32(payload, 0)[0]
            error = CallRefused if code == frames.ErrorCode.REFUSED_STREAM else CallEnded
            self._end(stream, error(UNAVAILABLE, f"the server reset the stream with HTTP/2 error {code}"))
        if call is not None and call.status is None:
            call.has_end_stream |= kind in (frames.DATA, frames.HEADERS) and bool(flags & frames.END_STREAM)
            if call.has_end_stream and (kind == frames.DATA or flags & frames.END_HEADERS):
                self._end(stream, CallEnded(UNAVAILABLE, NO_STATUS))

    def _handle_connection_frame(self, kind: int, flags: int, payload: bytes) -> None:
        if kind == frames.WINDOW_UPDATE:
            self._window += frames.read_u32(payload, 0)[0]
        elif kind == frames.SETTINGS and not flags & frames.ACK:
            self._settings.update(frames.SETTING.iter_unpack(payload))
            self._has_settings = True
            self._output += frames.SETTINGS_ACK
        elif kind == frames.PING and not flags & frames.ACK:
            self._output += frames.ping_frame(payload, ack=True)
        elif kind == frames.PING:
            self._has_ping_ack = True
        elif kind == frames.GOAWAY:
            self._is_ending = True
            for stream in [each for each in self._calls if each > frames.read_u32(payload, 0)[0]]:
                self._end(stream, CallRefused(UNAVAILABLE, "the server is closing the connection"))

    def _end(self, stream: int, status: CallEnded | None) -> None:
        if status is not None and (call := self._calls.pop(stream, None)) is not None:
            call.status = status
