"""Writes the responses of a call over HTTP: one JSON object for a unary call, or one line per stream message."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator

from google.protobuf.message import DecodeError

from pyetcd.api.http.json_gateway.encode import STREAM, UNARY
from pyetcd.api.http.json_gateway.error_formats import CURRENT_ERRORS, JSON, ErrorFormat
from pyetcd.api.http.json_gateway.message_schema import MessageSchema
from pyetcd.api.http.response_writer import Response, ResponseWriter
from pyetcd.base.response_pause import Pause
from pyetcd.transport.http2.grpc_method import Code
from pyetcd.transport.http2.message_sender import LOW_WATER

_GRPC_HEADERS = {"Grpc-Metadata-Content-Type": "application/grpc"}
_TRAILER = "Grpc-Trailer-Content-Type"
_LARGE = 64 * 1024
"""Messages larger than this many bytes are converted to JSON incrementally."""
_BURST = 256 * 1024
"""The number of bytes of JSON that are generated in one event loop iteration."""
_BUFFER = 2048
"""The size of Go's chunk buffer. If a line fills the buffer, its newline is sent as a separate chunk."""
_SHARED_LINES = 2  # with and without prev_kv
_SHARED_SECONDS = 1.0

Soon = Callable[[Callable[[], object]], object]


def send_error(
    writer: ResponseWriter,
    code: int,
    text: str,
    *,
    trailers: bool = False,
    by_service: bool = False,
    errors: ErrorFormat = CURRENT_ERRORS,
) -> None:
    """Send an HTTP error response for the gRPC status ``code`` and the message ``text``.

    Args:
        trailers: Whether the client accepts HTTP trailers, according to its TE header. If true, the response is
            streamed.
        by_service: Whether the error comes from a gRPC service instead of the gateway. If true, a streamed response
            ends with a trailer.
    """
    response = errors.unary(code, text)
    if not trailers:
        writer.respond(response)
        return
    writer.begin(response.code, {**response.headers, **({"Trailer": _TRAILER} if by_service else {})})
    writer.write(response.body)
    writer.end({_TRAILER: "application/grpc"} if by_service else None)


class UnaryResponder:
    """Writes the response of a unary call."""

    def __init__(
        self,
        writer: ResponseWriter,
        schema: MessageSchema,
        soon: Soon,
        trailers: bool,
        errors: ErrorFormat = CURRENT_ERRORS,
    ) -> None:
        self._errors = errors
        self._writer = writer
        self._schema = schema
        self._soon = soon
        self._trailers = trailers

    @property
    def pending(self) -> int:
        return self._writer.pending

    def headers(self) -> None:
        """Do nothing, because the headers are sent together with the response message."""

    def message(self, size: int, pieces: Iterable[bytes]) -> None:
        writer = self._writer
        if size > _LARGE:
            writer.begin(200, {**JSON, **_GRPC_HEADERS})
            ChunkSender(writer, UNARY.encode_chunks(pieces, self._schema), self._soon).run()
            return
        try:
            body = UNARY.encode(b"".join(pieces), self._schema)
        except DecodeError:
            send_error(writer, Code.INTERNAL, "failed to marshal error message", errors=self._errors)
            return
        if self._trailers:
            writer.begin(200, {**JSON, **_GRPC_HEADERS})
            writer.write(body)
            writer.end()
        else:
            writer.respond(Response(200, body, {**JSON, **_GRPC_HEADERS}))

    def end(self) -> None:
        """Do nothing, because a unary response is complete once its message has been sent."""

    def fail(self, code: int, text: str, *, by_service: bool) -> None:
        send_error(self._writer, code, text, trailers=self._trailers, by_service=by_service, errors=self._errors)


class ChunkSender:
    """Writes a large response in chunks, only as fast as the client reads it, without blocking the event loop."""

    def __init__(self, writer: ResponseWriter, pieces: Iterator[bytes], soon: Soon) -> None:
        self._writer = writer
        self._pieces = pieces
        self._soon = soon

    def run(self) -> None:
        writer = self._writer
        writer.on_drain = None
        sent = 0
        while writer.pending < LOW_WATER and sent < _BURST and not writer.lost:
            try:
                piece = next(self._pieces, None)
            except Exception:
                writer.abort()
                raise
            if piece is None:
                writer.end()
                return
            if isinstance(piece, Pause):
                piece.when_ready(self.run)
                return
            writer.write(piece)
            sent += len(piece)
        if writer.pending >= LOW_WATER:  # HTTP/2 reports a drain only from this level.
            writer.on_drain = self.run
        elif not writer.lost:
            self._soon(self.run)


class SharedLines:
    """Remembers the JSON of the latest large messages for a moment, so that watchers of the same keys share one copy.

    A line cannot be generated gradually instead, because clients such as etcd3gw expect it in one HTTP chunk.
    """

    def __init__(self, later: Callable[[float, Callable[[], object]], object]) -> None:
        self._later = later
        self._recent: deque[tuple[list[bytes], bytes]] = deque(maxlen=_SHARED_LINES)

    def line(self, pieces: list[bytes], schema: MessageSchema) -> bytes:
        for known, line in self._recent:
            if known[-1] is pieces[-1] and known == pieces:
                return line
        line = _result_line(pieces, schema)
        if not self._recent:
            self._later(_SHARED_SECONDS, self._recent.clear)
        self._recent.append((pieces, line))
        return line


def _result_line(pieces: Iterable[bytes], schema: MessageSchema) -> bytes:
    return b'{"result":%s}' % STREAM.encode(b"".join(pieces), schema)


class StreamResponder:
    """Writes the responses of a streaming call, one per line."""

    def __init__(
        self,
        writer: ResponseWriter,
        schema: MessageSchema,
        errors: ErrorFormat = CURRENT_ERRORS,
        shared: SharedLines | None = None,
    ) -> None:
        self._shared = shared
        self._errors = errors
        self._writer = writer
        self._schema = schema
        self._begun = False
        self._headers: dict[str, str] = {}

    @property
    def pending(self) -> int:
        return self._writer.pending

    def headers(self) -> None:
        self._headers = _GRPC_HEADERS

    def message(self, size: int, pieces: Iterable[bytes]) -> None:
        self._headers = _GRPC_HEADERS
        try:
            if size > _LARGE and self._shared is not None and isinstance(pieces, list):
                line = self._shared.line(pieces, self._schema)
            else:
                line = _result_line(pieces, self._schema)
        except DecodeError:
            self._writer.abort()
            return
        self._begin(200, JSON)
        self._line(line)

    def end(self) -> None:
        self._begin(200, {})
        self._writer.end()

    def fail(self, code: int, text: str, *, by_service: bool) -> None:
        self._begin(self._errors.http_status(code), JSON)
        write = self._line if self._errors.ends_stream_with_newline else self._writer.write
        write(self._errors.stream(code, text))
        self._writer.end()

    def _begin(self, code: int, headers: dict[str, str]) -> None:
        if not self._begun:
            self._begun = True
            self._writer.begin(code, {**headers, **self._headers})

    def _line(self, line: bytes) -> None:
        if len(line) < _BUFFER:
            self._writer.write(line + b"\n")
        else:
            self._writer.write(line)
            self._writer.write(b"\n")
