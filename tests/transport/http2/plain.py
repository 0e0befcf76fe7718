"""A plain HTTP/2 application that runs on a Connection and responds to every request with a body.

h2spec sends GET requests without a body, and some of its cases require a DATA frame in the response. A gRPC response to
such a request has no DATA frame.
"""

from __future__ import annotations

from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Kind, Metadata, Method
from pyetcd.transport.http2.headers import Field
from pyetcd.transport.http2.limits import ConnectionSettings
from pyetcd.transport.http2.message_sender import send_data
from pyetcd.transport.http2.method_lookup import RequestResolver
from pyetcd.transport.http2.parsed_request_headers import CallPhase, ParsedHeaders
from pyetcd.transport.http2.status import literal

BODY = b"an answer with a body\n"


class RawReader:
    """Passes on DATA payloads without parsing gRPC's length prefixes."""

    buffered = 0
    has_partial_message = False

    def __init__(self) -> None:
        self._data = b""

    def feed(self, data: bytes) -> None:
        self._data += data

    def next(self) -> bytes | None:
        data, self._data = self._data, b""
        return data or None


class Answer:
    """Responds after the request has ended."""

    def __init__(self, call: Call) -> None:
        self._call = call

    def message(self, body: bytes) -> None:
        """Discard the request body."""

    def half_close(self) -> None:
        call = self._call
        call.send_headers()
        send_data(call.output, call, BODY)
        call.finish()


class PlainRouter:
    """A router that has no gRPC methods."""

    def __init__(self) -> None:
        self.methods: dict[bytes, Method] = {}

    def admit(self, metadata: Metadata, method: Method) -> None:
        return None

    def variant(self, metadata: Metadata, method: Method) -> Method:
        return method


class PlainResolver(RequestResolver):
    """Routes every well-formed request to ``Answer``."""

    def __init__(self, settings: ConnectionSettings) -> None:
        super().__init__(PlainRouter(), settings)
        self._method = Method(b"*", Kind.BIDI, Answer)

    def route_request(
        self, headers: ParsedHeaders, pseudo: dict[bytes, bytes], fields: tuple[Field, ...], timeout: bytes | None
    ) -> None:
        headers.metadata = Metadata(pseudo.get(b":path", b""), pseudo.get(b":authority", b""), fields)
        headers.method = headers.handler = self._method
        headers.new_reader = RawReader
        headers.phase = CallPhase.GENERAL
        headers.response_block = literal(b":status", b"200") + literal(b"content-type", b"text/plain")

    def ended_with_headers(self, call: Call) -> None:
        if call.inbound is not None:
            call.inbound.half_close()
