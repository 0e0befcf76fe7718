"""Validates a request's headers, and finds the gRPC method to call or the reason to reject the request.

The result is a ParsedHeaders object, which all calls with identical headers share. The checks run in gRPC-Go's order:
malformed HTTP/2, content-type, header values, :method, and the service (docs/protocol/grpc.md#refused-requests).
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from typing import Final

from pyetcd.go_compat.quote import quoted
from pyetcd.transport.http2.binary_headers import decode_binary, decode_timeout
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.frames import ErrorCode
from pyetcd.transport.http2.grpc_framing import MessageReader, decompressor_missing
from pyetcd.transport.http2.grpc_method import Code, Inbound, Kind, Metadata, Method, Router
from pyetcd.transport.http2.headers import Field, list_size
from pyetcd.transport.http2.limits import ConnectionSettings
from pyetcd.transport.http2.parsed_request_headers import CallPhase, ParsedHeaders
from pyetcd.transport.http2.status import CONTENT_TYPE, response_block, trailer_block

_NAME: Final = re.compile(rb"[!#$%&'*+\-.^_`|~0-9a-z]+")
_BAD: Final = bytes((*range(0x09), *range(0x0A, 0x20), 0x7F))
_BAD_VALUE: Final = re.compile(rb"[%s]" % re.escape(_BAD)).search
_LONG_VALUE: Final = 1024
_MAX_FIELDS: Final = 4096
"""The maximum number of header fields. Each field costs a microsecond, however short it is."""
_PSEUDO: Final = frozenset((b":method", b":scheme", b":path", b":authority", b":protocol"))
_CONNECTION_SPECIFIC: Final = frozenset(
    (b"connection", b"keep-alive", b"proxy-connection", b"transfer-encoding", b"upgrade")
)
_HIDDEN: Final = frozenset(
    (b"te", b"grpc-timeout", b"grpc-encoding", b"grpc-message", b"grpc-status", b"grpc-message-type")
)


class MalformedRequest(Exception):
    """A request that violates HTTP/2. Its stream is reset with ``code``."""

    def __init__(self, code: ErrorCode = ErrorCode.PROTOCOL_ERROR) -> None:
        super().__init__(code.name)
        self.code = code


def rejection_block(http_status: int, code: int, text: str, content_type: bytes = CONTENT_TYPE) -> bytes:
    """Encode the single header block (a gRPC "Trailers-Only" response) that rejects a request."""
    return response_block(http_status, content_type) + trailer_block(code, text)


def parse_pseudo_headers(fields: tuple[Field, ...]) -> dict[bytes, bytes]:
    """Return the pseudo-header fields of a request.

    Raises MalformedRequest if a field violates RFC 9113 §8.2 or §8.3.
    """
    pseudo: dict[bytes, bytes] = {}
    regular = False
    for name, value in fields:
        if _BAD_VALUE(value) if len(value) < _LONG_VALUE else len(value.translate(None, _BAD)) < len(value):
            raise MalformedRequest
        if name[:1] == b":":
            if regular or name not in _PSEUDO or name in pseudo:
                raise MalformedRequest
            pseudo[name] = value
            continue
        regular = True
        if _NAME.fullmatch(name) is None or name in _CONNECTION_SPECIFIC:
            raise MalformedRequest
        if name == b"te" and value != b"trailers":
            raise MalformedRequest
    return pseudo


def check_size(fields: tuple[Field, ...], max_header_list: int) -> None:
    if len(fields) > _MAX_FIELDS or list_size(fields) > max_header_list:
        raise MalformedRequest(ErrorCode.FRAME_SIZE_ERROR)


def check_trailers(fields: tuple[Field, ...], max_header_list: int) -> None:
    """Check request trailers, which must not contain pseudo-header fields."""
    check_size(fields, max_header_list)
    if parse_pseudo_headers(fields):
        raise MalformedRequest


class RequestResolver:
    """Validates request header fields and looks up their method in the router, producing a ParsedHeaders object."""

    def __init__(self, router: Router, settings: ConnectionSettings) -> None:
        self._router = router
        self._settings = settings
        self._unknown_method = Method(b"", Kind.UNARY, _rejecting_handler(Code.UNIMPLEMENTED, ""))
        """A placeholder for calls without a known method. Its counters are never read."""
        self._services = {path[1 : path.rindex(b"/")] for path in router.methods}

    def resolve(self, fields: tuple[Field, ...], timeout: bytes | None = None) -> ParsedHeaders:
        """Validate a request's header fields. The result has either the gRPC method to call or a rejection.

        Args:
            fields: The header fields, normally without grpc-timeout. The caller parses that header separately, because
                its value differs on every call.
            timeout: Normally None. If the caller could not parse grpc-timeout, it passes the invalid value here, and
                the request is rejected.
        """
        headers = ParsedHeaders()
        try:
            check_size(fields, self._settings.max_header_list)
            pseudo = parse_pseudo_headers(fields)
            self._check_request(pseudo)
            headers.content_length = _content_length(fields)
            self.route_request(headers, pseudo, fields, timeout)
        except MalformedRequest as problem:
            headers.reset = problem.code
        return headers

    @staticmethod
    def _check_request(pseudo: dict[bytes, bytes]) -> None:
        if b":method" not in pseudo:
            raise MalformedRequest
        connect = pseudo[b":method"] == b"CONNECT" and b":protocol" not in pseudo
        if connect == bool(pseudo.get(b":path")) or connect == bool(pseudo.get(b":scheme")):
            raise MalformedRequest

    def route_request(
        self, headers: ParsedHeaders, pseudo: dict[bytes, bytes], fields: tuple[Field, ...], timeout: bytes | None
    ) -> None:
        """Check the gRPC headers of a well-formed HTTP/2 request, and look up the gRPC method that the request calls.

        ``fields`` holds the request's header fields, and ``pseudo`` holds its pseudo-header fields, such as ``:path``.
        The method stores its result in the ``headers`` object. If a field is invalid, ``headers.abort`` is set to the
        error response.
        """
        hosts = [value for name, value in fields if name == b"host"]
        if len(hosts) > 1:
            count = f"num values of :authority: {int(b':authority' in pseudo)}, num values of host: {len(hosts)}"
            headers.abort = rejection_block(
                400, Code.INTERNAL, f"{count}, both must only have 1 value as per HTTP/2 spec"
            )
            return
        content_type = _response_content_type(fields)
        if isinstance(content_type, str):
            headers.abort = rejection_block(415, Code.INVALID_ARGUMENT, content_type)
            return
        try:
            visible = self._visible_fields(
                headers, fields if timeout is None else (*fields, (b"grpc-timeout", timeout))
            )
        except ValueError as problem:
            headers.abort = rejection_block(400, Code.INTERNAL, str(problem), content_type)
            return
        if pseudo[b":method"] != b"POST":
            text = f"Received a HEADERS frame with :method {quoted(pseudo[b':method'])} which should be POST"
            headers.abort = rejection_block(405, Code.INTERNAL, text, content_type)
            return
        authority = pseudo.get(b":authority") or (hosts[0] if hosts else b"")
        self._route(headers, Metadata(pseudo[b":path"], authority, visible), content_type, fields)

    @staticmethod
    def _visible_fields(headers: ParsedHeaders, fields: tuple[Field, ...]) -> tuple[Field, ...]:
        """Return the header fields that are visible to a handler, with the values of ``-bin`` headers decoded.

        If ``fields`` includes grpc-timeout, the method stores the parsed timeout in ``headers.timeout``. Raises
        ValueError if a ``-bin`` or grpc-timeout value is invalid. If several values are invalid, the error describes
        the last invalid value.
        """
        visible: list[Field] = []
        error: ValueError | None = None
        for name, value in fields:
            if name == b"grpc-timeout":
                try:
                    headers.timeout = decode_timeout(value)
                except ValueError as problem:
                    error = ValueError(f"malformed grpc-timeout: {problem}")
            elif name.endswith(b"-bin"):
                try:
                    visible.append((name, decode_binary(value)))
                except ValueError as problem:
                    where = f"malformed binary metadata {quoted(value)} in header {quoted(name)}"
                    error = ValueError(f"{where}: {problem}")
            elif name == b":authority" or not (name[:1] == b":" or name in _HIDDEN or name == b"host"):
                visible.append((name, value))
        if error is not None:
            raise error
        return tuple(visible)

    def _route(
        self, headers: ParsedHeaders, metadata: Metadata, content_type: bytes, fields: tuple[Field, ...]
    ) -> None:
        method = self._router.methods.get(metadata.path)
        encoding = _encoding(fields)
        if method is None:
            headers.rejection = Code.UNIMPLEMENTED, self._unknown(metadata.path)
        elif encoding not in (None, b"gzip"):
            headers.rejection = decompressor_missing(encoding or b"")
        headers.metadata = metadata
        if headers.rejection is not None or method is None:
            headers.method = headers.handler = self._unknown_method
            headers.set_response_headers(content_type, None)
            return
        method = self._router.variant(metadata, method)
        headers.method = headers.handler = method
        headers.set_response_headers(content_type, encoding)
        max_receive = self._settings.max_receive
        headers.new_reader = lambda: MessageReader(max_receive, encoding)
        rejection = None if metadata.requires_leader else self._router.admit(metadata, method)
        if metadata.requires_leader:
            headers.handler = Method(method.path, method.kind, partial(self._start_admitted, metadata, method))
        if rejection is not None:
            headers.handler = Method(method.path, method.kind, _rejecting_handler(*rejection))
        elif encoding is None and headers.content_length is None:
            headers.phase = CallPhase.STREAM_IDLE if method.kind is Kind.BIDI else CallPhase.AWAITING_MESSAGE
        usual = headers.content_length is None and (headers.timeout is None or headers.timeout > 0)
        headers.fast_path = usual and (method.kind is not Kind.BIDI or headers.phase is CallPhase.STREAM_IDLE)

    def _start_admitted(self, metadata: Metadata, method: Method, call: Call, *message: bytes) -> Inbound | None:
        """Start an RPC if ``Router.admit`` allows it. Otherwise, fail the RPC with the status from ``admit``.

        The decision is not cached, because it can change, for example when the cluster loses its leader.
        """
        rejection = self._router.admit(metadata, method)
        if rejection is None:
            return method.start(call, *message)
        call.fail(*rejection)
        return None

    def ended_with_headers(self, call: Call) -> None:
        """A hook that is called when a client ends its stream with the HEADERS frame, without sending a message.

        This implementation does nothing, so a gRPC call waits until its deadline or until the client disconnects.
        gRPC-Go behaves in the same way (docs/protocol/grpc.md#refused-requests). The subclass MixedResolver overrides
        this method for plain HTTP requests.
        """

    def _unknown(self, path: bytes) -> str:
        service, slash, name = path[1:].rpartition(b"/")
        if path[:1] != b"/" or not slash:
            return f"malformed method name: {quoted(path)}"
        if service not in self._services:
            return f"unknown service {_text(service)}"
        return f"unknown method {_text(name)} for service {_text(service)}"


def _text(raw: bytes) -> str:
    return raw.decode("utf-8", "surrogateescape")


def _rejecting_handler(code: int, text: str) -> Callable[..., Inbound | None]:
    """Return a handler that fails every call with the status ``code`` and the message ``text``.

    Like any other handler, the returned handler runs only after the request message has arrived.
    """

    def start(call: Call, _message: bytes = b"") -> None:
        call.fail(code, text)

    return start


def _content_length(fields: tuple[Field, ...]) -> int | None:
    values = {value for name, value in fields if name == b"content-length"}
    if not values:
        return None
    if len(values) > 1 or not (value := values.pop()).isdigit() or len(value) > 18:
        raise MalformedRequest
    return int(value)


def _response_content_type(fields: tuple[Field, ...]) -> bytes | str:
    """Return the content-type to use in the response to a gRPC request, as bytes.

    If the request does not have a gRPC content-type, return an error message as a str instead.
    """
    good: bytes | None = None
    bad = b""
    for name, value in fields:
        if name != b"content-type":
            continue
        subtype = value[len(CONTENT_TYPE) :]
        if value.startswith(CONTENT_TYPE) and subtype[:1] in (b"", b"+", b";"):
            good = CONTENT_TYPE + b"+" + subtype[1:] if subtype[1:] else CONTENT_TYPE
        else:
            bad = value
    return good if good is not None else f"invalid gRPC request content-type {quoted(bad)}"


def _encoding(fields: tuple[Field, ...]) -> bytes | None:
    """Return the value of the last grpc-encoding header, or None if it is missing, empty or ``identity``."""
    encoding: bytes | None = None
    for name, value in fields:
        if name == b"grpc-encoding":
            encoding = value
    return None if encoding in (b"", b"identity") else encoding
