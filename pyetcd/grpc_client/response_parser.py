"""Parse the HTTP/2 frames from a gRPC server into the messages and statuses of calls. This module does no I/O."""

from __future__ import annotations

import struct
from collections import deque
from typing import Protocol
from urllib.parse import unquote

import grpc
from hpack import Decoder, HPACKError

from pyetcd.transport.http2 import frames
from pyetcd.transport.http2.grpc_framing import GrpcStatusError, MessageReader

CODES = {code.value[0]: code for code in grpc.StatusCode}
OK, UNAVAILABLE = grpc.StatusCode.OK, grpc.StatusCode.UNAVAILABLE
NO_STATUS = "the server closed the stream without a gRPC status"
UNAVAILABLE_HTTP_STATUSES = ("429", "502", "503", "504")  # as in gRPC's mapping of HTTP statuses
WINDOW = 4 << 20
"""The flow control window: the number of bytes that the server may send before they are read."""
WINDOW_UPDATE_BYTES = WINDOW // 16
MAX_CACHED_HEADERS = 256


class CallEnded(grpc.RpcError):  # type: ignore[misc]  # grpcio has no types
    """The final status of an RPC, with the same ``code`` and ``details`` methods as grpcio's errors."""

    def __init__(self, code: grpc.StatusCode, text: str) -> None:
        super().__init__(text)
        self._code = code
        self._text = text

    def code(self) -> grpc.StatusCode:
        return self._code

    def details(self) -> str:
        return self._text


class CallRefused(CallEnded):
    """The server has not processed the request, and never will."""


class CallBroken(CallEnded):
    """The server has ended the stream without a proper gRPC response. The connection is still usable."""


class UnparsableResponse(CallEnded):
    """The server has sent invalid data, which ends all calls of the connection."""


class Messages(Protocol):
    """Splits the data of a stream into messages, like ``MessageReader``."""

    def feed(self, data: bytes) -> None: ...

    def next(self) -> bytes | None: ...


class Http2Call:
    """One RPC. ``messages`` holds the unread responses, and ``status`` is None until the RPC ends."""

    def __init__(self, reader: Messages | None = None) -> None:
        self.messages: deque[bytes] = deque()
        self.status: CallEnded | None = None
        self.reader = reader or MessageReader(frames.MAX_WINDOW, None)
        self.stream = 0
        self.credit = 0  # the send window, minus the server's initial window size
        self.unacknowledged = 0


class ResponseParser:
    """Parses the frames of one connection.

    Attributes:
        calls: The running calls, by stream ID.
        output: The frames to send. The parser appends its replies.
        window: The number of bytes that the client may send on the connection.
        goaway_error: The description of the error in the server's GOAWAY frame, if there was one.
    """

    def __init__(self) -> None:
        self.calls: dict[int, Http2Call] = {}
        self.output = bytearray(frames.PREFACE)
        self.output += frames.settings_frame({frames.INITIAL_WINDOW_SIZE: WINDOW}) + frames.window_frame(0, WINDOW)
        self.settings = {frames.INITIAL_WINDOW_SIZE: frames.DEFAULT_WINDOW, frames.MAX_CONCURRENT_STREAMS: 1 << 30}
        self.window = frames.DEFAULT_WINDOW
        self.has_settings = self.has_ping_ack = self.has_goaway = False
        self.goaway_error = ""
        self._unacknowledged = self._header_flags = 0
        self._rest = self._header_block = b""
        self._decoder = Decoder()
        self._statuses: dict[bytes, CallEnded | None] = {}  # by header block, while the HPACK table is unchanged

    def feed(self, data: bytes) -> None:
        """Pass the received bytes to the calls. Raises UnparsableResponse."""
        try:
            self._parse_frames(self._rest + data)
        except (frames.HTTP2ConnectionError, GrpcStatusError, HPACKError, ValueError, struct.error) as problem:
            raise UnparsableResponse(UNAVAILABLE, f"cannot parse the server's response: {problem}") from None

    def end(self, stream: int, status: CallEnded) -> None:
        """End the call of ``stream``, unless it has already ended."""
        if call := self.calls.pop(stream, None):
            call.status = status

    def reset(self, stream: int, status: CallEnded) -> None:
        """Like ``end``, but also tell the server."""
        if stream in self.calls:
            self.output += frames.reset_frame(stream, frames.ErrorCode.CANCEL)
            self.end(stream, status)

    def _parse_frames(self, data: bytes) -> None:
        if not self.has_settings and len(data) >= frames.FRAME_HEADER_SIZE and data[3] != frames.SETTINGS:
            raise ValueError("the server does not use HTTP/2")
        offset, size = 0, len(data)
        while (start := offset + frames.FRAME_HEADER_SIZE) <= size:
            word, flags, stream = frames.read_frame_header(data, offset)
            if (end := start + (word >> 8)) > size:
                break
            kind, offset = word & 0xFF, end
            if kind == frames.DATA:
                self._handle_data(flags, stream, data[start:end])
            elif kind in (frames.HEADERS, frames.CONTINUATION):
                self._handle_headers(kind, flags, stream, data[start:end])
            else:
                self._handle_control_frame(kind, flags, stream, data[start:end])
        self._rest = data[offset:]
        if self._unacknowledged >= WINDOW_UPDATE_BYTES:
            self.output += frames.window_frame(0, self._unacknowledged)
            self._unacknowledged = 0

    def _handle_data(self, flags: int, stream: int, payload: bytes) -> None:
        self._unacknowledged += len(payload)
        if (call := self.calls.get(stream)) is None:
            return
        call.unacknowledged += len(payload)
        call.reader.feed(frames.unpadded(flags, payload))
        while (message := call.reader.next()) is not None:
            call.messages.append(message)
        if flags & frames.END_STREAM:
            self.end(stream, CallBroken(UNAVAILABLE, NO_STATUS))
        elif call.unacknowledged >= WINDOW_UPDATE_BYTES:
            self.output += frames.window_frame(stream, call.unacknowledged)
            call.unacknowledged = 0

    def _handle_headers(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        if kind == frames.HEADERS:
            self._header_block, self._header_flags = frames.header_fragment(stream, flags, payload)[0], flags
        else:
            self._header_block += payload
        if not flags & frames.END_HEADERS:
            return
        status = self._decode_status(self._header_block)
        if self._header_flags & frames.END_STREAM:
            self.end(stream, status or CallBroken(UNAVAILABLE, NO_STATUS))
        elif status is not None and status.code() is UNAVAILABLE:  # A proxy's error page follows.
            self.reset(stream, status)
        elif status is not None and status.code() is not OK:  # gRPC allows a status only at the end of a stream.
            self.reset(stream, CallBroken(status.code(), status.details()))

    def _decode_status(self, block: bytes) -> CallEnded | None:
        if block in self._statuses:
            return self._statuses[block]
        table = self._decoder.header_table.dynamic_entries.copy()
        status = _status_of(dict(self._decoder.decode(block, raw=True)))
        if table != self._decoder.header_table.dynamic_entries or len(self._statuses) >= MAX_CACHED_HEADERS:
            self._statuses.clear()
        elif status is None or status.code() is OK:  # A shared error would collect the traceback of every raise.
            self._statuses[block] = status
        return status

    def _handle_control_frame(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        if kind == frames.WINDOW_UPDATE and not stream:
            self.window += frames.read_u32(payload, 0)[0]
        elif kind == frames.WINDOW_UPDATE and stream in self.calls:
            self.calls[stream].credit += frames.read_u32(payload, 0)[0]
        elif kind == frames.PING and not flags & frames.ACK:
            self.output += frames.ping_frame(payload, ack=True)
        elif kind == frames.PING:
            self.has_ping_ack = True
        elif kind == frames.SETTINGS and not flags & frames.ACK:
            self.settings.update(frames.SETTING.iter_unpack(payload))
            self.has_settings = True
            self.output += frames.SETTINGS_ACK
        elif kind == frames.RST_STREAM and (code := frames.read_u32(payload, 0)[0]) != frames.ErrorCode.REFUSED_STREAM:
            self.end(stream, CallBroken(UNAVAILABLE, f"the server reset the stream with HTTP/2 error {code}"))
        elif kind == frames.RST_STREAM:
            self.end(stream, CallRefused(UNAVAILABLE, "the server refused the stream"))
        elif kind == frames.GOAWAY:
            self._handle_goaway(payload)

    def _handle_goaway(self, payload: bytes) -> None:
        """End the calls that the server has not accepted. The other calls can still finish."""
        last_stream, code = struct.unpack_from(">II", payload)
        text = f"the server is closing the connection: {payload[8:].decode('latin-1')}".removesuffix(": ")
        self.has_goaway = True
        if code:
            self.goaway_error = text
        for stream in [each for each in self.calls if each > last_stream]:
            self.end(stream, CallRefused(UNAVAILABLE, text))


def _status_of(fields: dict[bytes, bytes]) -> CallEnded | None:
    """Return the status with which a header block ends its RPC, or None if the RPC continues."""
    if b"grpc-status" in fields:
        code = CODES.get(int(fields[b"grpc-status"]), grpc.StatusCode.UNKNOWN)
        return CallEnded(code, unquote(fields.get(b"grpc-message", b"")))
    if (status := fields.get(b":status", b"200").decode()) != "200":
        error = CallEnded if status in UNAVAILABLE_HTTP_STATUSES else CallBroken
        return error(UNAVAILABLE, f"the server responded with HTTP status {status} instead of a gRPC response")
    return None
