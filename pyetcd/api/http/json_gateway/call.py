"""A gRPC call that arrived through the JSON gateway. Service handlers treat it exactly like a call over HTTP/2."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Protocol

from pyetcd.api.rpc.concurrency.in_process_client import WAITS_FOR_OTHERS
from pyetcd.transport.http2.call_interface import BACKLOG_BYTES, Call, CallEndHook
from pyetcd.transport.http2.grpc_method import Code, Inbound, Kind, Metadata, Method
from pyetcd.transport.http2.send_buffer import Traffic


class Responder(Protocol):
    """Sends the responses of a gRPC service handler to a client of the JSON gateway."""

    @property
    def pending(self) -> int: ...

    def headers(self) -> None:
        """Called if the service handler sends its response headers early, without waiting for its first message."""

    def message(self, size: int, pieces: Iterable[bytes]) -> None: ...

    def end(self) -> None:
        """End the response with status OK."""

    def fail(self, code: int, text: str, *, by_service: bool) -> None:
        """End the response with the gRPC status ``code`` and the message ``text``.

        ``by_service`` is True if the error comes from the gRPC service. It is False if the gateway ends the call
        because the deadline has passed. Only an error from the service can have an HTTP trailer.
        """


class GatewayCall(Call):
    """A gRPC call from a JSON client. The ``Call`` interface documents the attributes and methods."""

    __slots__ = (
        "_cancel_timer",
        "_on_error",
        "_responder",
        "_traffic",
        "metadata",
        "method",
        "peer",
    )

    method: Method
    metadata: Metadata
    peer: str

    def __init__(
        self,
        method: Method,
        metadata: Metadata,
        peer: str,
        responder: Responder,
        traffic: Traffic,
        on_error: Callable[[Exception], object],
    ) -> None:
        self.method = method
        self.metadata = metadata
        self.peer = peer
        self.deadline: float | None = None
        self.open = True
        self.on_cancel: Callable[[], None] | None = None
        self.on_drain: Callable[[], None] | None = None
        self.inbound: Inbound | None = None
        self.observed: CallEndHook | None = None
        self._responder = responder
        self._traffic = traffic
        self._on_error = on_error
        self._cancel_timer: Callable[[], object] | None = None

    # -- what handlers use ------------------------------------------------------------------------------------------

    @property
    def pending(self) -> int:
        return self._responder.pending

    @property
    def backlogged(self) -> bool:
        return self._responder.pending > BACKLOG_BYTES

    def reply(self, body: bytes) -> None:
        if self.observed is not None:
            self.observed.ended(Code.OK, len(body), body)
        self.reply_lazily(len(body), (body,))

    def reply_lazily(self, size: int, pieces: Iterable[bytes]) -> None:
        if self.open:
            if self.observed is not None:
                self.observed.ended(Code.OK, size)
            self._message(size, pieces)
            self.finish()

    def send(self, body: bytes) -> None:
        if self.open:
            self._message(len(body), (body,))

    def send_many(self, bodies: list[bytes]) -> None:
        for body in bodies:
            self.send(body)

    def send_lazily(self, size: int, pieces: Iterable[bytes]) -> None:
        if self.open:
            self._message(size, pieces)

    def send_pieces(self, pieces: list[bytes]) -> None:
        if self.open:
            self._message(sum(map(len, pieces)), pieces)

    def send_headers(self) -> None:
        if self.open:
            self._responder.headers()

    def finish(self) -> None:
        if self.open:
            self._close(Code.OK)
            self._responder.end()

    def fail(self, code: int, text: str) -> None:
        if self.open:
            self._close(code)
            self._responder.fail(code, text, by_service=True)

    def _message(self, size: int, pieces: Iterable[bytes]) -> None:
        self.method.sent += 1
        self._traffic.sent += size
        self._responder.message(size, pieces)

    def _close(self, code: int) -> None:
        self.open = False
        if self.observed is not None:
            self.observed.ended(int(code))
        self.method.handled[int(code)] += 1
        self.inbound = None  # The handler's session refers to this call.
        self._stop_timer()

    def _stop_timer(self) -> None:
        if self._cancel_timer is not None:
            self._cancel_timer()
            self._cancel_timer = None

    # -- what the gateway uses --------------------------------------------------------------------------------------

    def set_deadline(self, deadline: float, cancel_timer: Callable[[], object]) -> None:
        """Set the call's deadline.

        The caller must run a timer that enforces the deadline. When the call ends, this object calls ``cancel_timer``
        to stop that timer.
        """
        self.deadline = deadline
        self._cancel_timer = cancel_timer

    def start(self, message: bytes) -> None:
        """Call a gRPC method that takes a single request message."""
        self.method.started += 1
        self._received(message)
        self._guarded(lambda: self.method.start(self, message))

    def open_stream(self) -> None:
        """Call a gRPC method that takes a stream of request messages."""
        self.method.started += 1

        def begin() -> None:
            inbound = self.method.start(self)
            self.inbound = inbound if self.open else None

        self._guarded(begin)

    def deliver(self, message: bytes) -> None:
        """Pass another message from the client to the handler."""
        inbound = self.inbound
        if self.open and inbound is not None:
            self._received(message)
            self._guarded(lambda: inbound.message(message))

    def half_close(self) -> None:
        inbound = self.inbound
        if self.open and inbound is not None:
            self._guarded(inbound.half_close)

    def cancel(self) -> None:
        """End the call without a response, because the client has disconnected."""
        if self.open:
            self._close(Code.CANCELLED)
            self._run_callback()

    def client_ended(self, has_leader: Callable[[], bool]) -> None:
        """Handle a half-close, which means that the client has stopped sending.

        The method cancels a streaming call. It also cancels a unary call that can block until another client acts, such
        as a Lock request. Other unary calls continue only if there is a leader. A client that has given up looks like
        a half-close, and its request must not stay queued for the next leader.
        """
        if self.method.kind is not Kind.UNARY or self.method.path in WAITS_FOR_OTHERS or not has_leader():
            self.abandon(Code.CANCELLED, "context canceled")

    def expire(self) -> None:
        """End the call because its deadline has passed."""
        if self.open:
            self._close(Code.DEADLINE_EXCEEDED)
            self._responder.fail(Code.DEADLINE_EXCEEDED, "context deadline exceeded", by_service=False)
            self._run_callback()

    def discard(self) -> bool:
        """End the RPC without passing it to the gRPC service. Return False if the RPC had already ended."""
        was_open, self.open = self.open, False
        self._stop_timer()
        return was_open

    def abandon(self, code: int, text: str) -> None:
        """Fail the call without waiting for its service handler to finish.

        The client receives the gRPC status ``code`` and the message ``text``. The handler is notified that the call was
        canceled.
        """
        if self.open:
            self.fail(code, text)
            self._run_callback()

    def drained(self) -> None:
        """Notify the handler that the client has read all pending data."""
        if self.open and self.on_drain is not None:
            self._guarded(self.on_drain)

    def _received(self, message: bytes) -> None:
        self.method.received += 1
        self._traffic.received += len(message)

    def _run_callback(self) -> None:
        callback, self.on_cancel = self.on_cancel, None
        self.on_drain = None
        if callback is not None:
            try:
                callback()
            except Exception as problem:
                self._on_error(problem)

    def _guarded(self, action: Callable[[], object]) -> None:
        """Run handler code. If it raises an exception, fail the call so that the client does not wait forever."""
        try:
            action()
        except Exception as problem:
            self.abandon(Code.INTERNAL, "internal error")
            self._on_error(problem)
