"""Wrappers that report the messages and the outcome of a request to the access log or to a traffic recording.

gRPC and the JSON gateway use the same wrappers. An interceptor creates the wrappers only while requests are being
captured, so the server's normal request path contains no code for capturing.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from time import monotonic
from typing import Final, Protocol

from pyetcd.traffic_recording.records import NO_STATUS, Origin
from pyetcd.transport.http2.call_interface import Call, CallEndHook
from pyetcd.transport.http2.grpc_method import Code, Inbound, Metadata, Method

_SERVER_ERRORS: Final = {int(Code.DEADLINE_EXCEEDED): "context deadline exceeded", int(Code.INTERNAL): "internal error"}


class CaptureSink(Protocol):
    """The interface of a destination for captured requests, such as the access log or a traffic recording.

    The methods run on the event loop and must not block. traffic_recording/block_encoder.py documents the methods.
    """

    def call(
        self, origin: Origin, began: float, ended: float, request: bytes, response: bytes, code: int, error: str, /
    ) -> None: ...

    def large_call(
        self, origin: Origin, began: float, request: bytes, size: int, pieces: Iterator[bytes], /
    ) -> Iterator[bytes]:
        """Capture a request whose response is too large to build at once.

        The iterator ``pieces`` yields the response, which has ``size`` bytes in total. This method returns an iterator
        with the same contents. The caller must send the response from the returned iterator, so that the sink sees the
        response.
        """

    def open_stream(self, origin: Origin, time: float, /) -> int: ...
    def message(self, stream: int, time: float, body: bytes, is_response: bool, /) -> None: ...
    def close_stream(self, stream: int, time: float, code: int, error: str, /) -> None: ...


class CapturedCall:
    """Wraps a unary request, and reports the request and its outcome to a CaptureSink exactly once.

    The request's handler receives this wrapper in place of the original Call. The wrapper also reports a request that
    the handler never answers, because the client canceled the request or its deadline passed.
    """

    __slots__ = ("_began", "_call", "_origin", "_request", "_sink", "count", "observed")

    count: int

    def __init__(self, call: Call, sink: CaptureSink, origin: Origin, request: bytes) -> None:
        self._call = call
        self._sink = sink
        self._origin = origin
        self._request = request
        self._began = monotonic()
        self.observed: CallEndHook | None = call.observed
        # The request now calls ``self.ended`` if it is canceled or times out.
        call.observed = self

    def reply(self, body: bytes) -> None:
        call = self._call
        if self.observed is not None:
            self.observed.ended(Code.OK, len(body), body)
        if call.observed is self:
            call.observed = None
            call.reply(body)
            self._sink.call(self._origin, self._began, monotonic(), self._request, body, 0, "")

    def reply_lazily(self, size: int, pieces: Iterator[bytes]) -> None:
        if self._detach(Code.OK, size):
            self._call.reply_lazily(size, self._sink.large_call(self._origin, self._began, self._request, size, pieces))

    def finish(self) -> None:
        if self._detach(Code.OK):
            self._call.finish()
            self._report(0, "")

    def fail(self, code: int, text: str) -> None:
        if self._detach(code):
            self._call.fail(code, text)
            self._report(int(code), text)

    def abandon(self, code: int, text: str) -> None:
        if self._detach(code):
            self._call.abandon(code, text)
            self._report(int(code), text)

    def ended(self, code: int, size: int = -1, body: bytes | None = None) -> None:
        """Record a request that ended before its handler responded, for example because the client canceled it."""
        if self._detach(code):
            self._report(NO_STATUS if code == Code.CANCELLED else int(code), _SERVER_ERRORS.get(code, ""))

    def _detach(self, code: int, size: int = -1) -> bool:
        """Stop listening for the end of the request.

        Return True if the caller must still report the request's outcome to the CaptureSink. Return False if the
        outcome has already been reported.
        """
        was_waiting = self._call.observed is self
        self._call.observed = None
        # This wrapper replaced the request's previous listener, which still needs to know how the request ended.
        if self.observed is not None:
            self.observed.ended(int(code), size)
        return was_waiting

    def _report(self, code: int, text: str) -> None:
        self._sink.call(self._origin, self._began, monotonic(), self._request, b"", code, text)

    def send(self, body: bytes) -> None:
        self._call.send(body)

    def send_many(self, bodies: list[bytes]) -> None:
        self._call.send_many(bodies)

    def send_pieces(self, pieces: list[bytes]) -> None:
        self._call.send_pieces(pieces)

    def send_lazily(self, size: int, pieces: Iterator[bytes]) -> None:
        self.send_pieces(list(pieces))  # The recording needs the entire message.

    def send_headers(self) -> None:
        self._call.send_headers()

    @property
    def open(self) -> bool:
        return self._call.open

    @property
    def deadline(self) -> float | None:
        return self._call.deadline

    @property
    def metadata(self) -> Metadata:
        return self._call.metadata

    @property
    def method(self) -> Method:
        return self._call.method

    @property
    def peer(self) -> str:
        return self._call.peer

    @property
    def pending(self) -> int:
        return self._call.pending

    @property
    def backlogged(self) -> bool:
        return self._call.backlogged

    @property
    def on_cancel(self) -> Callable[[], None] | None:
        return self._call.on_cancel

    @on_cancel.setter
    def on_cancel(self, callback: Callable[[], None] | None) -> None:
        self._call.on_cancel = callback

    @property
    def on_drain(self) -> Callable[[], None] | None:
        return self._call.on_drain

    @on_drain.setter
    def on_drain(self, callback: Callable[[], None] | None) -> None:
        self._call.on_drain = callback


class CapturedStream(CapturedCall):
    """A wrapper around a streaming request that reports each message and the outcome to a CaptureSink."""

    __slots__ = ("_number",)

    def __init__(self, call: Call, sink: CaptureSink, origin: Origin) -> None:
        super().__init__(call, sink, origin, b"")
        self._number = sink.open_stream(origin, self._began)

    def received(self, body: bytes) -> None:
        """Record a message from the client, unless the stream has already ended."""
        if self._call.observed is self:
            self._sink.message(self._number, monotonic(), body, False)

    def send(self, body: bytes) -> None:
        self._sending([body])
        self._call.send(body)

    def send_many(self, bodies: list[bytes]) -> None:
        self._sending(bodies)
        self._call.send_many(bodies)

    def send_pieces(self, pieces: list[bytes]) -> None:
        self._sending([b"".join(pieces)])
        self._call.send_pieces(pieces)

    def _sending(self, bodies: list[bytes]) -> None:
        if self._call.observed is self:
            now, message, number = monotonic(), self._sink.message, self._number
            for body in bodies:
                message(number, now, body, True)

    def _report(self, code: int, text: str) -> None:
        self._sink.close_stream(self._number, monotonic(), code, text)


class CapturedInbound:
    """Records each client message on a bidirectional stream, and then passes the message to the handler."""

    __slots__ = ("_handler", "_stream")

    def __init__(self, stream: CapturedStream, handler: Inbound) -> None:
        self._stream = stream
        self._handler = handler

    def message(self, body: bytes) -> None:
        self._stream.received(body)
        self._handler.message(body)

    def half_close(self) -> None:
        self._handler.half_close()
