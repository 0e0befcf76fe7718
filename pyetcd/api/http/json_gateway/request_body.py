"""Reads the JSON values in a request body one at a time, without blocking other requests."""

from __future__ import annotations

from pyetcd.api.http.json_gateway.call import GatewayCall
from pyetcd.api.http.json_gateway.error_formats import CURRENT_ERRORS, ErrorFormat
from pyetcd.api.http.json_gateway.message_schema import MessageSchema
from pyetcd.api.http.json_gateway.response_body import send_error
from pyetcd.api.http.json_gateway.scanner import Scanner
from pyetcd.api.http.json_gateway.statuses import StatusError
from pyetcd.api.http.json_gateway.value_reader import Outcome, ValueReader
from pyetcd.api.http.response_writer import ResponseWriter
from pyetcd.base.event_loop_interface import EventLoop, abort_on_error
from pyetcd.transport.http2.grpc_method import Code

MAX_UNREAD_BYTES = 256 << 10
"""The number of bytes of an unwanted body that Go reads and discards. A larger body closes the connection."""
_PIECE = 4096
_MAX_UNREAD_RESPONSE_BYTES = 1 << 20
"""The number of response bytes that a client may leave unread before its further requests are paused."""
_RETRY_SECONDS = 0.05


class RequestBody:
    """The JSON request body of one gateway call."""

    is_form = False
    """True if the body has already been consumed as a form."""

    def __init__(
        self,
        values: ValueReader,
        call: GatewayCall,
        schema: MessageSchema,
        writer: ResponseWriter,
        trailers: bool,
        errors: ErrorFormat = CURRENT_ERRORS,
    ) -> None:
        self._errors = errors
        self._values = values
        self.call = call
        self._schema = schema
        self._writer = writer
        self._trailers = trailers
        self._scanner = Scanner()

    def feed(self, data: bytes) -> None: ...

    def end(self) -> None: ...

    @property
    def open(self) -> bool:
        """True while the gRPC call that this body belongs to still accepts request messages."""
        return self.call.open

    @property
    def buffered(self) -> int:
        """The number of received body bytes that have not been read as a complete JSON value yet."""
        return self._scanner.buffered


class SingleBody(RequestBody):
    """The HTTP body of a JSON gateway request that carries a single message.

    The first JSON value in the body is the message, and any bytes after that value are ignored. An empty body is
    treated as an empty message.
    """

    _found = _ended = False
    _message: bytes | None = None

    def feed(self, data: bytes) -> None:
        if not self.is_form:
            self._scanner.feed(data)
            self._read_value()

    def end(self) -> None:
        self._ended = True
        self._scanner.end()
        self._read_value()
        if not self._found:
            self._handle_outcome(b"")
        elif self._message is not None:
            self._handle_outcome(self._message)

    def _read_value(self) -> None:
        if self._found:
            return
        outcome: Outcome | None
        try:
            value = self._scanner.next()
            if value is None:
                return
            outcome = self._values.read(value, self._schema, abort_on_error(self.call, self._handle_outcome))
        except ValueError as problem:
            outcome = ValueError(str(problem))  # The original's traceback would form a reference cycle.
        self._found = True
        if outcome is not None:
            self._handle_outcome(outcome)

    def _handle_outcome(self, outcome: Outcome) -> None:
        if isinstance(outcome, StatusError):
            self.call.abandon(outcome.code, outcome.text)
        elif isinstance(outcome, ValueError):
            self._reject(str(outcome))
        elif self._ended and self.call.open:
            self.call.start(outcome)
        else:
            self._message = outcome

    def _reject(self, text: str) -> None:
        """Respond with an error, without calling the service."""
        if self.call.discard():
            leave_unread(self._writer, self._scanner.buffered)
            send_error(self._writer, Code.INVALID_ARGUMENT, text, trailers=self._trailers, errors=self._errors)


class StreamBody(RequestBody):
    """The body of a streaming request, in which each JSON value is one request message.

    The first invalid value ends the stream of request messages, as if the client had half-closed the call. In
    etcd 3.5, a body that begins with an invalid value fails like a unary request.
    """

    _waits = _ended = _complete = _has_delivered = False

    def feed(self, data: bytes) -> None:
        if not self._ended and not self.is_form:
            self._scanner.feed(data)
            self._deliver()

    def end(self) -> None:
        self._complete = True
        self._scanner.end()
        self._deliver()

    def _deliver(self) -> None:
        while self.call.open and not self._ended and not self._waits:
            outcome: Outcome | None
            try:
                value = self._scanner.next()
                if value is None:
                    if self._complete:
                        self._half_close()
                    return
                outcome = self._values.read(value, self._schema, abort_on_error(self.call, self._read_later))
            except ValueError as problem:
                outcome = ValueError(str(problem))  # The original's traceback would form a reference cycle.
            if outcome is None:
                self._waits = True
            else:
                self._handle_outcome(outcome)

    def _read_later(self, outcome: Outcome) -> None:
        self._waits = False
        self._handle_outcome(outcome)
        self._deliver()

    def _handle_outcome(self, outcome: Outcome) -> None:
        if isinstance(outcome, StatusError):
            self._ended = True
            self.call.abandon(outcome.code, outcome.text)
        elif not isinstance(outcome, ValueError):
            self._has_delivered = True
            self.call.deliver(outcome)
        elif self._errors.rejects_invalid_first_message and self.call.open and not self._has_delivered:
            self.call.cancel()
            send_error(self._writer, Code.UNKNOWN, str(outcome), errors=self._errors)
        else:
            self._half_close()

    def _half_close(self) -> None:
        self._ended = True
        self.call.half_close()


class BodyFeeder:
    """Passes a fully received body to a RequestBody, one chunk per event loop iteration."""

    def __init__(self, request_body: RequestBody, body: bytes, writer: ResponseWriter, loop: EventLoop) -> None:
        self._request_body = request_body
        self._body = body
        self._at = 0
        self._writer = writer
        self._loop = loop
        self.call = request_body.call

    def run(self) -> None:
        if self._writer.pending > _MAX_UNREAD_RESPONSE_BYTES:
            self._loop.later(_RETRY_SECONDS, abort_on_error(self.call, self.run))
            return
        start, self._at = self._at, self._at + _PIECE
        self._request_body.feed(self._body[start : self._at])
        if self._at >= len(self._body):
            self._request_body.end()
        elif self._request_body.open:
            self._loop.soon(abort_on_error(self.call, self.run))


def leave_unread(writer: ResponseWriter, size: int) -> None:
    """Close the connection after the response if too much of the request body remains unread.

    ``size`` is the number of body bytes that will not be read. The connection stays open if ``size`` is at most
    ``MAX_UNREAD_BYTES`` (256 KiB).
    """
    if size > MAX_UNREAD_BYTES:
        writer.close_after()
