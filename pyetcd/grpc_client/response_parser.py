"""Parse the HTTP/2 frames of one gRPC response stream into messages, and reply to control frames."""

from __future__ import annotations

from typing import Protocol
from urllib.parse import unquote

import grpc
from hpack import Decoder, HPACKError

from pyetcd.transport.http2.frames import (
    ACK,
    CONTINUATION,
    DATA,
    END_HEADERS,
    END_STREAM,
    FRAME_HEADER_SIZE,
    GOAWAY,
    HEADERS,
    MAX_WINDOW,
    PING,
    RST_STREAM,
    SETTINGS,
    SETTINGS_ACK,
    ErrorCode,
    HTTP2ConnectionError,
    header_fragment,
    ping_frame,
    read_frame_header,
    read_u32,
    unpadded,
    window_frame,
)
from pyetcd.transport.http2.grpc_framing import GrpcStatusError, MessageReader

STREAM = 1
CODES = {code.value[0]: code for code in grpc.StatusCode}
UNAVAILABLE = grpc.StatusCode.UNAVAILABLE
NO_STATUS = "the server closed the stream without a gRPC status"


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


class Messages(Protocol):
    """Splits the data of a stream into messages, like ``MessageReader``."""

    def feed(self, data: bytes) -> None: ...

    def next(self) -> bytes | None: ...


class ResponseParser:
    """Parses the HTTP/2 frames that a gRPC server sends on a connection with a single RPC.

    ``replies`` holds the frames to send back to the server. ``final_status`` is None until the RPC ends, and then holds
    the gRPC status code and message.
    """

    def __init__(self, messages: Messages | None = None) -> None:
        self.replies = bytearray()
        self.final_status: CallEnded | None = None
        self._rest = b""
        self._has_settings = False
        self._messages = messages or MessageReader(MAX_WINDOW, None)
        self._decoder = Decoder()
        self._headers = b""

    def feed(self, data: bytes) -> list[bytes]:
        """Parse the received bytes in ``data``, and return the gRPC messages that are now complete."""
        try:
            consumed = self._parse_frames(self._rest + data)
            messages = list(iter(self._messages.next, None))
        except (HTTP2ConnectionError, GrpcStatusError, HPACKError, ValueError) as problem:
            self.final_status = CallEnded(grpc.StatusCode.INTERNAL, f"cannot parse the server's response: {problem}")
            return []
        if consumed:
            self.replies += window_frame(0, consumed) + window_frame(STREAM, consumed)
        return messages

    def _parse_frames(self, frames: bytes) -> int:
        """Process all complete HTTP/2 frames in ``frames``, and keep any remaining bytes for the next call.

        Return the total payload size of the DATA frames, which counts toward flow control.
        """
        offset = consumed = 0
        while offset + FRAME_HEADER_SIZE <= len(frames):
            word, flags, _ = read_frame_header(frames, offset)
            kind, begin = word & 0xFF, offset + FRAME_HEADER_SIZE
            if not self._has_settings and kind != SETTINGS:
                raise HTTP2ConnectionError(ErrorCode.PROTOCOL_ERROR, "the server does not use HTTP/2")
            self._has_settings = True
            if (end := begin + (word >> 8)) > len(frames):
                break
            if kind == DATA:
                consumed += end - begin
                self._messages.feed(unpadded(flags, frames[begin:end]))
            else:
                self._handle_control_frame(kind, flags, frames[begin:end])
            if kind in (DATA, HEADERS) and flags & END_STREAM:
                self._end(NO_STATUS)
            offset = end
        self._rest = frames[offset:]
        return consumed

    def _end(self, text: str) -> None:
        """End the RPC with the status UNAVAILABLE and the message ``text``, unless the RPC has already ended."""
        self.final_status = self.final_status or CallEnded(UNAVAILABLE, text)

    def _handle_control_frame(self, kind: int, flags: int, payload: bytes) -> None:
        if kind == HEADERS:
            self._headers = b""
            self._handle_headers(flags, header_fragment(STREAM, flags, payload)[0])
        elif kind == CONTINUATION:
            self._handle_headers(flags, payload)
        elif kind == SETTINGS and not flags & ACK:
            self.replies += SETTINGS_ACK
        elif kind == PING and not flags & ACK:
            self.replies += ping_frame(payload, ack=True)
        elif kind == RST_STREAM:
            self._end(f"the server reset the stream with HTTP/2 error {read_u32(payload, 0)[0]}")
        elif kind == GOAWAY and (read_u32(payload, 4)[0] or read_u32(payload, 0)[0] < STREAM):
            # A GOAWAY without an error lets the RPC finish, if the server has accepted it.
            self._end(f"the server is closing the connection: {payload[8:].decode('latin-1')}")

    def _handle_headers(self, flags: int, fragment: bytes) -> None:
        """Process one fragment of an HTTP/2 header block.

        If the fragment completes a block that has a gRPC status or an HTTP error status, record that the RPC has ended.
        """
        self._headers += fragment
        if not flags & END_HEADERS:
            return
        self.final_status = status_of(dict(self._decoder.decode(self._headers, raw=True))) or self.final_status


def status_of(fields: dict[bytes, bytes]) -> CallEnded | None:
    """Return the status with which a header block ends its RPC, or None if the RPC continues."""
    if b"grpc-status" in fields:
        code = CODES.get(int(fields[b"grpc-status"]), grpc.StatusCode.UNKNOWN)
        return CallEnded(code, unquote(fields.get(b"grpc-message", b"").decode()))
    if (status := fields.get(b":status", b"200").decode()) != "200":
        return CallEnded(UNAVAILABLE, f"the server responded with HTTP status {status} instead of a gRPC response")
    return None
