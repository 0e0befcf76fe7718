"""Converts HTTP requests under ``/v3/`` to gRPC calls.

The validation checks on a request run in the same order as in grpc-gateway.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial

from pyetcd.api.http.json_gateway import websocket
from pyetcd.api.http.json_gateway.call import GatewayCall, Responder
from pyetcd.api.http.json_gateway.error_formats import CURRENT_ERRORS, V1_ERRORS
from pyetcd.api.http.json_gateway.metadata import metadata, timeout
from pyetcd.api.http.json_gateway.request_body import (
    MAX_UNREAD_BYTES,
    BodyFeeder,
    RequestBody,
    SingleBody,
    StreamBody,
    leave_unread,
)
from pyetcd.api.http.json_gateway.response_body import SharedLines, StreamResponder, UnaryResponder, send_error
from pyetcd.api.http.json_gateway.routes import Route, routes
from pyetcd.api.http.json_gateway.statuses import StatusError
from pyetcd.api.http.json_gateway.value_reader import Submit, ValueReader
from pyetcd.api.http.response_writer import Request, ResponseWriter
from pyetcd.base.emulated_versions import CURRENT, Release
from pyetcd.base.event_loop_interface import EventLoop
from pyetcd.transport.http2.grpc_method import Code, Kind, Router
from pyetcd.transport.http2.send_buffer import Traffic

_FORM = "application/x-www-form-urlencoded"
_ESCAPE = re.compile("%[0-9A-Fa-f]{2}")
_PER_MESSAGE = 16
"""The maximum size of a JSON body, as a multiple of the message size limit."""
_SHORTEST_TIMER, _LONGEST_TIMER = 1e-6, 1e9


class JSONGateway:
    """The HTTP handler for ``/v3/``.

    ``router`` provides the gRPC methods, and ``max_receive`` is the message size limit in bytes.
    """

    def __init__(
        self,
        router: Router,
        *,
        max_receive: int,
        traffic: Traffic,
        loop: EventLoop,
        on_error: Callable[[Exception], object],
        submit: Submit,
        has_leader: Callable[[], bool] = lambda: True,
        release: Release = CURRENT,
    ) -> None:
        """Create the gateway.

        The function ``submit(job, done)`` must run ``job`` on another thread. When the job has finished, the function
        must call ``done(error)`` on the thread that submitted the job.
        """
        self.largest_body = _PER_MESSAGE * max_receive
        self._router = router
        self._routes = routes(router.methods)
        self._values = ValueReader(max_receive, submit)
        self._traffic = traffic
        self._loop = loop
        self._lines = SharedLines(loop.later)
        self._on_error = on_error
        self._has_leader = has_leader
        self._errors = V1_ERRORS if release.v1_gateway_errors else CURRENT_ERRORS

    def body_limit(self, method: str, path: str) -> int:
        return self.largest_body if method == "POST" and path in self._routes else 0

    def __call__(self, request: Request, writer: ResponseWriter) -> None:
        if websocket.is_upgrade_request(request.headers):
            websocket.upgrade(self.begin_call, self.largest_body, request, writer)
            return
        if request.body is None and request.path in self._routes:
            send_error(
                writer, Code.RESOURCE_EXHAUSTED, self._values.too_large(self.largest_body + 1), errors=self._errors
            )
            return
        request_body = self.begin_call(request, writer)
        if request_body is not None:
            BodyFeeder(request_body, request.body or b"", writer, self._loop).run()

    def begin_call(self, request: Request, writer: ResponseWriter) -> RequestBody | None:
        """Start the call for a request whose headers have been read. Return None if the request is rejected."""
        route = None
        try:
            method, is_form = _method(request)
            route = self._route(method, request.path)
            return self._call(route, request, writer, is_form)
        except StatusError as failure:
            leave_unread(writer, MAX_UNREAD_BYTES + 1 if request.body is None else len(request.body))
            response = self._errors.routing if route is None else self._errors.unary
            writer.respond(response(failure.code, failure.text))
            return None

    def _route(self, method: str, path: str) -> Route:
        route = self._routes.get(path)
        if route is None:
            raise StatusError(Code.NOT_FOUND, "Not Found")
        if method != "POST":
            raise StatusError(Code.UNIMPLEMENTED, "Method Not Allowed")
        return route

    def _call(self, route: Route, request: Request, writer: ResponseWriter, is_form: bool) -> RequestBody:
        method = route.method
        seconds = timeout(request.headers)
        fields = metadata(method.path, request.headers, writer.peer.rpartition(":")[0])
        trailers = "trailers" in request.headers.get("te", "").lower()
        responder: Responder
        if method.kind is Kind.UNARY:
            responder = UnaryResponder(writer, route.response, self._loop.soon, trailers, self._errors)
        else:
            responder = StreamResponder(writer, route.response, self._errors, self._lines)
            trailers = False
        peer = str(writer.peer)  # drops the certificate's common name, which grants no permissions through the gateway
        call = GatewayCall(self._router.variant(fields, method), fields, peer, responder, self._traffic, self._on_error)
        writer.on_lost = call.cancel
        writer.on_end = partial(call.client_ended, self._has_leader)
        writer.on_drain = call.drained
        if seconds is not None and seconds < _SHORTEST_TIMER:
            call.discard()
            send_error(
                writer, Code.DEADLINE_EXCEEDED, "context deadline exceeded", trailers=trailers, errors=self._errors
            )
        elif seconds is not None:
            seconds = min(seconds, _LONGEST_TIMER)
            call.set_deadline(self._loop.now() + seconds, self._loop.later(seconds, call.expire))
        rejection = self._router.admit(fields, method)
        kind = StreamBody if method.kind is Kind.BIDI else SingleBody
        request_body = kind(self._values, call, route.request, writer, trailers, self._errors)
        request_body.is_form = is_form
        if rejection is not None:
            call.fail(*rejection)
        elif method.kind is Kind.BIDI and call.open:
            call.open_stream()
        return request_body


def _method(request: Request) -> tuple[str, bool]:
    """Return ``(method, is_overridden)`` for an HTTP request.

    A POST request with a form body can name another HTTP method in its X-HTTP-Method-Override header. For such a
    request, ``method`` comes from the header and ``is_overridden`` is True. The caller must then not read the body as
    JSON.
    """
    override = request.headers.get("x-http-method-override", "")
    if not override or request.method != "POST" or request.headers.get("content-type") != _FORM:
        return request.method, False
    for pairs in ((request.body or b"").decode("latin-1"), request.query):
        _check_form(pairs)
    return override.upper(), True


def _check_form(pairs: str) -> None:
    for pair in pairs.split("&"):
        if ";" in pair:
            raise StatusError(Code.INVALID_ARGUMENT, "invalid semicolon separator in query")
        for at, char in enumerate(pair):
            if char == "%" and _ESCAPE.match(pair, at) is None:
                raise StatusError(Code.INVALID_ARGUMENT, f'invalid URL escape "{pair[at : at + 3]}"')
