"""A gRPC call over HTTP/2.

``GrpcCall.reply`` is the hot path of a unary call. If flow control allows, it emits the headers, the message and the
trailers as one bytes object. All other cases are in message_sender.py.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from pyetcd.transport.http2.call_interface import BACKLOG_BYTES
from pyetcd.transport.http2.frames import MIN_MAX_FRAME, pack_message, pack_u32
from pyetcd.transport.http2.grpc_method import Code
from pyetcd.transport.http2.message_sender import send_headers, send_lazily, send_messages, send_pieces
from pyetcd.transport.http2.parsed_request_headers import CallPhase, ParsedHeaders
from pyetcd.transport.http2.send_state import Output, Stream
from pyetcd.transport.http2.status import OK_BLOCK, OK_FRAME_PREFIX, trailer_block
from pyetcd.transport.http2.stream_states import StreamState

MAX_SEND: Final = (1 << 31) - 1
"""The maximum message size in bytes. For a larger message, gRPC-Go and therefore etcd return an error."""

_MESSAGE_COMPLETE: Final = CallPhase.MESSAGE_COMPLETE
_GENERAL: Final = CallPhase.GENERAL
_OPEN: Final = StreamState.OPEN
_CLOSED: Final = StreamState.CLOSED


class GrpcCall(Stream):
    """A gRPC call on one HTTP/2 stream, with the methods through which its handler responds."""

    __slots__ = ("output",)

    def __init__(self, output: Output, stream: int, request_headers: ParsedHeaders, deadline: float | None) -> None:
        self.output = output
        self.stream = stream
        self.request_headers = request_headers
        self.deadline = deadline
        self.phase = request_headers.phase
        self.state = _OPEN
        self.open = True
        self.headers_sent = False
        self.pending = 0
        self.credit = 0
        self.received = 0
        self.on_cancel = None
        self.on_drain = None
        self.send_buffer = None
        self.inbound = None
        self.reader = None
        self.message = None
        self.observed = None

    @property
    def backlogged(self) -> bool:
        return self.output.buffered > BACKLOG_BYTES

    @property
    def peer(self) -> str:
        return self.output.peer

    def reply(self, body: bytes) -> None:
        output = self.output
        size = len(body)
        total = size + 5
        if self.observed is not None:
            self.observed.ended(Code.OK, size, body)
        if self.phase is not _MESSAGE_COMPLETE or total > output.room or total > output.max_single_frame:
            self._reply_in_parts(body)
            return
        output.room -= total
        headers = self.request_headers
        stream = self.stream
        stream4 = pack_u32(stream)
        output.frames.append(
            b"".join(
                (
                    headers.frame_prefix,
                    stream4,
                    headers.response_block,
                    pack_message(total << 8, 0, stream, 0, size),
                    body,
                    OK_FRAME_PREFIX,
                    stream4,
                    OK_BLOCK,
                )
            )
        )
        self.phase = _GENERAL
        self.state = _CLOSED
        self.open = False
        del output.streams[stream]
        method = headers.method
        method.sent += 1
        method.handled[0] += 1
        output.traffic.sent += size
        output.wrote = True
        if output.must_notify:
            output.notify()

    def _reply_in_parts(self, body: bytes) -> None:
        if not self._too_large(len(body)):
            self.send(body)
            self.finish()

    def _too_large(self, size: int) -> bool:
        if size > MAX_SEND:
            text = f"grpc: trying to send message larger than max ({size} vs. {MAX_SEND})"
            self.fail(Code.RESOURCE_EXHAUSTED, text)
        return size > MAX_SEND

    def reply_lazily(self, size: int, pieces: Iterator[bytes]) -> None:
        """Respond with a large body from the iterator ``pieces``.

        If the iterator ends early or raises an exception, the stream is reset with INTERNAL_ERROR.
        """
        if self.observed is not None:
            self.observed.ended(Code.OK, size)
        if self.open and not self._too_large(size):
            send_lazily(self.output, self, size, pieces)
            self.finish()

    def send(self, body: bytes) -> None:
        if not self.open:
            return
        output = self.output
        headers = self.request_headers
        size = len(body)
        total = size + 5
        if (
            total > output.room
            or total > MIN_MAX_FRAME
            or total > output.initial_window + self.credit
            or self.send_buffer
            or headers.compress
        ):
            send_messages(output, self, (body,))
            return
        output.room -= total
        self.credit -= total
        stream = self.stream
        frame = pack_message(total << 8, 0, stream, 0, size)
        if self.headers_sent:
            output.frames.append(frame + body)
        else:
            self.headers_sent = True
            if self.phase is _MESSAGE_COMPLETE:
                self.phase = _GENERAL
            output.frames.append(
                b"".join((headers.frame_prefix, pack_u32(stream), headers.response_block, frame, body))
            )
        output.data_frames += 1
        output.wrote = True
        headers.method.sent += 1
        output.traffic.sent += size
        if output.must_notify:
            output.notify()

    def send_many(self, bodies: list[bytes]) -> None:
        if len(bodies) == 1:
            self.send(bodies[0])
        elif self.open and bodies:
            send_messages(self.output, self, bodies)

    def send_lazily(self, size: int, pieces: Iterator[bytes]) -> None:
        if self.open and not self._too_large(size):
            send_lazily(self.output, self, size, pieces)

    def send_pieces(self, pieces: list[bytes]) -> None:
        if self.open and not self._too_large(sum(map(len, pieces))):
            send_pieces(self.output, self, pieces)

    def send_headers(self) -> None:
        if self.open and not self.headers_sent:
            send_headers(self.output, self)

    def abandon(self, code: int, text: str) -> None:
        callback = self.on_cancel if self.open else None
        self.fail(code, text)
        if callback is not None:
            self.output.guarded(callback)

    def finish(self) -> None:
        if self.open:
            if self.observed is not None:
                self.observed.ended(Code.OK)
            self.request_headers.method.handled[0] += 1
            self.output.end(
                self, OK_BLOCK if self.headers_sent else self.request_headers.trailers_only_prefix + OK_BLOCK
            )

    def fail(self, code: int, text: str) -> None:
        if self.open:
            if self.observed is not None:
                self.observed.ended(int(code))
            self.request_headers.method.handled[int(code)] += 1
            trailers = trailer_block(code, text)
            self.output.end(
                self, trailers if self.headers_sent else self.request_headers.trailers_only_prefix + trailers
            )
