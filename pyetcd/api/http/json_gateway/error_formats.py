"""The two formats of the JSON gateway's errors (docs/protocol/http.md#json-errors)."""

from __future__ import annotations

from http import HTTPStatus

from pyetcd.api.http.json_gateway.encode import STREAM, UNARY
from pyetcd.api.http.json_gateway.statuses import HTTP_CODES
from pyetcd.api.http.response_writer import Response, http_error
from pyetcd.transport.http2.grpc_method import Code

JSON = {"Content-Type": "application/json"}


class ErrorFormat:
    """The errors of etcd 3.6 and later."""

    ends_stream_with_newline = True
    rejects_invalid_first_message = False

    def http_status(self, code: int) -> int:
        return HTTP_CODES.get(code, 500)

    def unary(self, code: int, text: str) -> Response:
        challenge = {"Www-Authenticate": text} if code == Code.UNAUTHENTICATED else {}
        return Response(self.http_status(code), UNARY.status(code, text), {**JSON, **challenge})

    def routing(self, code: int, text: str) -> Response:
        """Return the response to a request whose path and method select no RPC."""
        return self.unary(code, text)

    def stream(self, code: int, text: str) -> bytes:
        return b'{"error":%s}' % STREAM.status(code, text)


class V1ErrorFormat(ErrorFormat):
    """The errors of grpc-gateway v1, which etcd 3.5 uses."""

    ends_stream_with_newline = False
    rejects_invalid_first_message = True

    def http_status(self, code: int) -> int:
        return 408 if code == Code.CANCELLED else super().http_status(code)

    def unary(self, code: int, text: str) -> Response:
        message = STREAM.string(text)
        body = b'{"error":%s,"code":%d,"message":%s}' % (message, code, message)
        return Response(self.http_status(code), body, dict(JSON))

    def routing(self, code: int, text: str) -> Response:
        return http_error(405 if code == Code.UNIMPLEMENTED else self.http_status(code), text)

    def stream(self, code: int, text: str) -> bytes:
        status = HTTPStatus(self.http_status(code))
        fields = code, status, STREAM.string(text), STREAM.string(status.phrase)
        return b'{"error":{"grpc_code":%d,"http_code":%d,"message":%s,"http_status":%s}}' % fields


CURRENT_ERRORS = ErrorFormat()
V1_ERRORS = V1ErrorFormat()
