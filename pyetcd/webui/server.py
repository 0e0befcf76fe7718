"""The threaded HTTP server of a web UI, with a limit on concurrent connections."""

from __future__ import annotations

import json
import socket
import sys
import threading
from collections.abc import Callable, Mapping
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from socketserver import TCPServer, ThreadingMixIn
from typing import Any, ClassVar

from pyetcd.webui.origin_check import AccessCheck

from .address import WebUIError, parse_ui_address
from .page import Page

CONNECTIONS = 64  # maximum number of concurrent connections; additional connections are closed immediately
IDLE_TIMEOUT_SECONDS = 10.0  # a connection that neither reads nor writes for this long is closed
POLL_SECONDS = 0.5  # ``handle_request`` returns after this long without a request
JSON = "application/json"
SECURITY_HEADERS = {
    "Cache-Control": "no-store",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}


class WebUIServer(ThreadingMixIn, TCPServer):
    """The HTTP server of a web UI. Each connection has its own thread, and the number of connections is limited.

    Args:
        address: The listen address as ``[HOST]:PORT``.
        on_error: A function that receives the exceptions from request handlers. It is not called for an OSError, which
            normally means that the browser has disconnected.

    Raises:
        WebUIError: If the server cannot listen on ``address``.
    """

    allow_reuse_address = True
    daemon_threads = True
    timeout = POLL_SECONDS
    request_queue_size = 32

    def __init__(self, address: str, handler: Any, on_error: Callable[[BaseException | None], object]) -> None:
        self._on_error = on_error
        self._connection_slots = threading.BoundedSemaphore(CONNECTIONS)
        self.host, port = parse_ui_address(address)
        try:
            found = socket.getaddrinfo(self.host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)[0]
            self.address_family = found[0]
            super().__init__(found[4][:2], handler)  # type: ignore[arg-type]
        except OSError as error:
            raise WebUIError(
                f"--ui cannot listen on {address}: {error.strerror or error}. Pass another host or port with --ui"
            ) from None

    @property
    def port(self) -> int:
        return int(self.server_address[1])

    def process_request(self, request: Any, client_address: Any) -> None:
        if self._connection_slots.acquire(blocking=False):
            super().process_request(request, client_address)
        else:
            self.shutdown_request(request)

    def process_request_thread(self, request: Any, client_address: Any) -> None:
        try:
            super().process_request_thread(request, client_address)
        finally:
            self._connection_slots.release()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Report an error from a request handler, unless the browser just disconnected."""
        problem = sys.exception()
        if not isinstance(problem, OSError):
            self._on_error(problem)


class WebUIHandler(BaseHTTPRequestHandler):
    """The HTTP request handler of a web UI. Each connection carries one request.

    A subclass can list exception types in the class attribute ``expected_errors``. If a request fails with such an
    exception, the browser receives HTTP status 409 and the exception's message.
    """

    timeout = IDLE_TIMEOUT_SECONDS
    expected_errors: ClassVar[tuple[type[Exception], ...]] = ()

    def __init__(self, page: Page, access: AccessCheck, *arguments: Any) -> None:
        self.page = page
        self.access = access
        super().__init__(*arguments)

    def log_message(self, format: str, *args: Any) -> None:
        """Keep requests out of the log."""

    def respond_if_allowed(self, handler: Callable[[], object], content_type: str = "") -> None:
        """Check the request's origin and access token, and then send either an error or the normal response.

        Args:
            handler: A function that sends the normal response. It is called only if the checks pass.
            content_type: The content type that the request body must have, or "" to accept any content type.
        """
        if rejection := self.access.rejection(self.headers, content_type):
            self.reject(*rejection)
            return
        try:
            handler()
        except self.expected_errors as error:
            self.reject(HTTPStatus.CONFLICT, str(error))

    def send_page(self) -> None:
        """Send the HTML document of the web UI. The document itself contains no cluster data."""
        self.respond(HTTPStatus.OK, self.page.text.encode(), "text/html; charset=utf-8")

    def send_json(self, content: Mapping[str, Any]) -> None:
        self.respond(HTTPStatus.OK, json.dumps(content).encode(), JSON)

    def reject(self, status: HTTPStatus, reason: str) -> None:
        """Send an error response with the body ``{"error": reason}``."""
        self.respond(status, json.dumps({"error": reason}).encode(), JSON)

    def respond(self, status: HTTPStatus, body: bytes, content_type: str) -> None:
        """Send a complete response: the status line, the headers and ``body``."""
        self.start_response(status, content_type, {"Content-Length": str(len(body))})
        self.wfile.write(body)

    def start_response(
        self, status: HTTPStatus, content_type: str, extra_headers: Mapping[str, str] | None = None
    ) -> None:
        """Send the status line and the headers, including the security headers."""
        self.send_response_only(status)
        policy = {"Content-Security-Policy": self.page.policy}
        for name, value in {
            "Content-Type": content_type,
            **policy,
            **SECURITY_HEADERS,
            **(extra_headers or {}),
        }.items():
            self.send_header(name, value)
        self.end_headers()
