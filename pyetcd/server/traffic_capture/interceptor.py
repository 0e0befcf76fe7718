"""The interceptor that identifies each request's sender, and reports the request to the access log or a recording."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from pyetcd.api.rpc.authorization import FROM_GATEWAY, TOKEN_HEADERS, caller_for_token
from pyetcd.errors import InvalidAuthToken
from pyetcd.server.interceptors import Layer
from pyetcd.server.member_builder import MemberParts
from pyetcd.server.traffic_capture.request_capture import CapturedCall, CapturedInbound, CapturedStream, CaptureSink
from pyetcd.traffic_recording.records import Origin
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Inbound, Kind, Metadata, Method, Start
from pyetcd.transport.tls.client_identity import peer_common_name

MAX_CACHED: Final = 4096
MAX_HEADER_BYTES: Final = 256


class CaptureInterceptor:
    """An interceptor that reports every request to a CaptureSink, from construction until ``remove`` is called.

    The interceptor caches the identity of each request's sender. The caller must call ``clear_origin_cache`` regularly,
    so that closed connections and invalid auth tokens do not stay cached.
    """

    def __init__(self, parts: MemberParts, layer: Layer, sink: CaptureSink) -> None:
        self._sink = sink
        self._layer = layer
        self._router = parts.services.router
        self._auth = parts.member.auth
        self._trusts_certificates = parts.config.client_tls.client_cert_auth
        self._address = next((str(url).partition("://")[2] for url in parts.config.advertise_client_urls), "")
        self._origins: dict[Metadata, Origin] = {}
        self.clear_origin_cache = self._origins.clear
        self._router.intercept(layer, self._router.methods, self._intercept)

    def remove(self) -> None:
        """Stop capturing new requests. Requests that are already in flight are still captured."""
        self._router.intercept(self._layer, self._router.methods, lambda _, start: start)
        self.clear_origin_cache()

    def _intercept(self, method: Method, start: Start) -> Start:
        sink, cached, describe = self._sink, self._origins.get, self._describe

        def unary(call: Call, request: bytes) -> None:
            start(CapturedCall(call, sink, cached(call.metadata) or describe(call), request), request)

        def server_stream(call: Call, request: bytes) -> None:
            stream = CapturedStream(call, sink, describe(call))
            stream.received(request)
            start(stream, request)

        def bidirectional(call: Call) -> Inbound | None:
            stream = CapturedStream(call, sink, describe(call))
            handler = start(stream)
            return None if handler is None else CapturedInbound(stream, handler)

        starts: dict[Kind, Start] = {Kind.UNARY: unary, Kind.SERVER_STREAM: server_stream, Kind.BIDI: bidirectional}
        return starts[method.kind]

    def _describe(self, call: Call) -> Origin:
        metadata = call.metadata
        is_json = not metadata.authority and metadata.get(b"x-forwarded-for") is not None
        origin = Origin(
            call.method.path.decode(),
            str(call.peer),
            *self._identify(call),
            user_agent=_header(metadata, b"grpcgateway-user-agent" if is_json else b"user-agent"),
            protocol="json" if is_json else "grpc",
            member=self._address,
            require_leader=metadata.requires_leader,
            api_version=_header(metadata, b"client-api-version"),
        )
        if not is_json and len(self._origins) < MAX_CACHED:  # The gateway builds new metadata for each request.
            self._origins[metadata] = origin
        return origin

    def _identify(self, call: Call) -> tuple[str, str]:
        """Return the caller's user name and the kind of credential, which is "token" or "certificate".

        The user name is empty if the token is invalid. Both values are empty if the request has no usable credential.
        """
        for header in TOKEN_HEADERS:
            if (token := call.metadata.get(header)) is not None:
                with suppress(InvalidAuthToken):
                    return caller_for_token(token, self._auth, log_rejection=False).username, "token"
                return "", "token"
        name = peer_common_name(call.peer) if self._trusts_certificates else None
        return ("", "") if name is None or call.metadata.get(FROM_GATEWAY) is not None else (name, "certificate")


def _header(metadata: Metadata, name: bytes) -> str:
    return (metadata.get(name) or b"")[:MAX_HEADER_BYTES].decode(errors="replace")
