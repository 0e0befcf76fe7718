"""Serves plain HTTP and gRPC on the same HTTP/2 connection. TLS ports need this (docs/protocol/grpc.md).

A PlainStream handles each request that does not have a gRPC content-type. The PlainStream wraps a GrpcCall object, so
flow control, limits and stream resets work as they do for gRPC.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, Protocol

from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.frames import ErrorCode, header_frames
from pyetcd.transport.http2.grpc_call import GrpcCall
from pyetcd.transport.http2.grpc_method import Inbound, Kind, Metadata, Method, Router
from pyetcd.transport.http2.headers import Field
from pyetcd.transport.http2.limits import ConnectionSettings
from pyetcd.transport.http2.message_sender import send_data
from pyetcd.transport.http2.method_lookup import RequestResolver
from pyetcd.transport.http2.parsed_request_headers import CallPhase, ParsedHeaders
from pyetcd.transport.http2.status import literal

_GRPC: Final = b"application/grpc"


class Receiver(Protocol):
    """Receives the body of a plain HTTP request."""

    def body(self, piece: bytes) -> None: ...

    def ended(self) -> None: ...


class PlainStream:
    """A plain HTTP request on an HTTP/2 stream. This object receives the request body and sends the response."""

    def __init__(self, call: GrpcCall, on_request: Callable[[PlainStream], Receiver]) -> None:
        self.call = call
        self._piece = b""
        self._given = 0
        call.deadline = None  # grpc-timeout is an ordinary header here
        self._receiver = on_request(self)

    @property
    def fields(self) -> list[Field]:
        """The header fields of the request, pseudo-header fields first."""
        return self.call.metadata.items()

    # -- BodyReader and Inbound: the connection calls these ----------------------------------------------------------

    @property
    def buffered(self) -> int:
        """The number of bytes of this request's body that have been received so far.

        These bytes count against the memory limit of the whole connection. This class does not limit the size of an
        individual body, so the request's handler must do that.
        """
        return len(self._piece) + self._given

    has_partial_message = False

    def feed(self, data: bytes) -> None:
        self._piece = data

    def next(self) -> bytes | None:
        piece, self._piece = self._piece, b""
        self._given += len(piece)
        if piece:
            self._receiver.body(piece)
        return None

    def message(self, body: bytes) -> None:
        """Do nothing, because the body of a plain HTTP request is not split into gRPC messages."""

    def half_close(self) -> None:
        self._receiver.ended()

    # -- the response ----------------------------------------------------------------------------------------------

    def send_headers(self, status: int, fields: Iterable[Field], *, last: bool = False) -> None:
        """Send the response headers. Set ``last`` if the response has no body."""
        call = self.call
        if not call.open:
            return
        block = literal(b":status", b"%d" % status) + _block(fields)
        call.headers_sent = True
        if last:
            call.output.end(call, block)
        else:
            call.output.put(header_frames(call.stream, block, False))

    def write(self, data: bytes) -> None:
        if self.call.open and data:
            send_data(self.call.output, self.call, data)

    def end(self, trailers: Iterable[Field] = ()) -> None:
        if self.call.open:
            self.call.output.end(self.call, _block(trailers))

    def reset(self) -> None:
        """Abort a response that was started and cannot be completed."""
        if self.call.open:
            self.call.output.reset(self.call, ErrorCode.INTERNAL_ERROR)


def _block(fields: Iterable[Field]) -> bytes:
    return b"".join([literal(name, value) for name, value in fields])


class MixedResolver(RequestResolver):
    """A RequestResolver for a connection that carries both gRPC calls and plain HTTP requests.

    The callback ``on_request`` is called for each plain HTTP request, and must return a Receiver for the request body.
    """

    def __init__(
        self, router: Router, settings: ConnectionSettings, on_request: Callable[[PlainStream], Receiver]
    ) -> None:
        super().__init__(router, settings)
        self._on_request = on_request
        self._plain = Method(b"", Kind.BIDI, self._open)

    def route_request(
        self, headers: ParsedHeaders, pseudo: dict[bytes, bytes], fields: tuple[Field, ...], timeout: bytes | None
    ) -> None:
        if self.is_grpc(fields):
            super().route_request(headers, pseudo, fields, timeout)
            return
        headers.metadata = Metadata(pseudo.get(b":path", b""), pseudo.get(b":authority", b""), fields)
        headers.method = headers.handler = self._plain
        headers.phase = CallPhase.GENERAL

    def is_grpc(self, fields: tuple[Field, ...]) -> bool:
        return any(name == b"content-type" and _GRPC in value for name, value in fields)

    def ended_with_headers(self, call: Call) -> None:
        if call.method is self._plain and call.inbound is not None:
            call.inbound.half_close()

    def _open(self, call: GrpcCall) -> Inbound:
        plain = PlainStream(call, self._on_request)
        call.reader = plain
        return plain


class PlainResolver(MixedResolver):
    """Routes the requests on a port that does not serve gRPC. A gRPC request is treated as a plain HTTP request."""

    def is_grpc(self, fields: tuple[Field, ...]) -> bool:
        return False
