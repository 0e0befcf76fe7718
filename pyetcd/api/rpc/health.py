"""The grpc.health.v1.Health service. In a request, an empty service name stands for the entire server."""

from __future__ import annotations

from typing import Final

from pyetcd.api.rpc.decode_requests import STREAM, decode
from pyetcd.pb import health_pb2 as health
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Code, Kind, Method

SERVING: Final = health.HealthCheckResponse.SERVING
NOT_SERVING: Final = health.HealthCheckResponse.NOT_SERVING
SERVICE_UNKNOWN: Final = health.HealthCheckResponse.SERVICE_UNKNOWN


class HealthService:
    """The gRPC health service (docs/protocol/services.md#health-service).

    The service normally reports SERVING. After a call to ``pause(True)``, it reports NOT_SERVING until ``pause(False)``
    is called.
    """

    def __init__(self) -> None:
        self._status = SERVING
        self._watching: dict[Call, None] = {}

    def pause(self, paused: bool) -> None:
        """Report NOT_SERVING if ``paused`` is true, and SERVING otherwise.

        Clients that check the server's health use other members while this member reports NOT_SERVING.
        """
        status = NOT_SERVING if paused else SERVING
        if status != self._status:
            self._status = status
            for call in list(self._watching):
                call.send(encode_response(status))

    def methods(self) -> list[Method]:
        """Return the service's RPCs."""
        prefix = b"/grpc.health.v1.Health/"
        return [
            Method(prefix + b"Check", Kind.UNARY, self.check),
            Method(prefix + b"List", Kind.UNARY, self.list),
            Method(prefix + b"Watch", Kind.SERVER_STREAM, self.watch),
        ]

    def check(self, call: Call, body: bytes) -> None:
        r = decode(call, health.HealthCheckRequest, body)
        if r is None:
            return
        if r.service:
            call.fail(Code.NOT_FOUND, "unknown service")
        else:
            call.reply(encode_response(self._status))

    def list(self, call: Call, body: bytes) -> None:
        if decode(call, health.HealthListRequest, body) is None:
            return
        all_services = health.HealthListResponse()
        all_services.statuses[""].status = self._status
        call.reply(all_services.SerializeToString())

    def watch(self, call: Call, body: bytes) -> None:
        """Handle the health service's Watch RPC by sending the health status now and whenever it changes."""
        r = decode(call, health.HealthCheckRequest, body, STREAM)
        if r is None:
            return
        if not r.service:
            self._watching[call] = None
            call.on_cancel = lambda: self._watching.pop(call, None)
        call.send(encode_response(SERVICE_UNKNOWN if r.service else self._status))


def encode_response(status: health.HealthCheckResponse.ServingStatus) -> bytes:
    return health.HealthCheckResponse(status=status).SerializeToString()
