"""The request and response types, the handler interfaces, and the standard responses of Go's HTTP server."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from pyetcd.go_compat.url_paths import query_values

TEXT = "text/plain; charset=utf-8"

REASONS = {
    200: "OK",
    204: "No Content",
    307: "Temporary Redirect",
    400: "Bad Request",
    401: "Unauthorized",
    403: "Forbidden",
    404: "Not Found",
    405: "Method Not Allowed",
    408: "Request Timeout",
    409: "Conflict",
    410: "Gone",
    412: "Precondition Failed",
    413: "Request Entity Too Large",
    417: "Expectation Failed",
    421: "Misdirected Request",
    429: "Too Many Requests",
    431: "Request Header Fields Too Large",
    499: "status code 499",
    500: "Internal Server Error",
    501: "Not Implemented",
    503: "Service Unavailable",
    504: "Gateway Timeout",
}


@dataclass(frozen=True, slots=True)
class Request:
    """An HTTP request, parsed by Go's rules: the path is unescaped, the query is raw, and header names are lowercase.

    The body is stored in ``body`` only if the handler declares a maximum body size. ``body`` is None if the request
    body exceeds that size.
    """

    method: str
    path: str
    query: str = ""
    headers: dict[str, str] = field(default_factory=dict)
    body: bytes | None = b""

    def values(self, name: str) -> list[str]:
        """Return the values of a query parameter."""
        return query_values(self.query, name)


@dataclass(frozen=True, slots=True)
class Response:
    """A complete HTTP response.

    Attributes:
        headers: The headers that the handler sets. They are sent in sorted order.
        sniffed_type: The Content-Type that Go's HTTP server would guess from the body, or "". If set, this header is
            sent after ``headers``.
    """

    code: int
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)
    sniffed_type: str = ""
    close: bool = False


HANG_UP = Response(0)
"""Closes the connection instead of responding, as Go does when a handler panics."""

Done = Callable[[Response], object]
Handler = Callable[[Request, Done], object]
"""Responds to one request, immediately or later, by calling ``done`` exactly once.

A handler with a ``body_limit`` attribute receives a request body of up to that many bytes. A handler with an ``upload``
attribute can read the body as a stream (BeginUpload).
"""


class WaitingRequest:
    """Wraps an HTTP request in the ``WaitingCall`` interface, so that the member can treat it like a pending RPC.

    ``done`` is the callback that sends the HTTP response. After an internal error, the member calls ``abandon``, which
    closes the HTTP connection.
    """

    open = True

    def __init__(self, done: Done) -> None:
        self._done = done

    def abandon(self, _code: int, _text: str) -> None:
        self._done(HANG_UP)


class ResponseWriter(Protocol):
    """Writes the response to a request, either as one Response or as headers followed by a streamed body.

    The attribute ``lost`` becomes true when the client disconnects. From then on, the methods do nothing.
    """

    lost: bool
    on_lost: Callable[[], object] | None
    """Called once if the client disconnects before the response is complete."""
    on_end: Callable[[], object] | None
    """Called when the client has closed its side of the connection. It may or may not still be reading."""
    on_drain: Callable[[], object] | None
    """Called when the client has read all pending data."""

    @property
    def peer(self) -> str:
        """The client's address, such as ``127.0.0.1:4711``."""

    @property
    def pending(self) -> int:
        """The number of response bytes that the client has not read yet.

        The sender of a long response pauses until this number is zero.
        """

    def add_headers(self, headers: dict[str, str]) -> None:
        """Add headers that will be sent with any response to this request."""

    def respond(self, response: Response) -> object: ...

    def begin(self, code: int, headers: dict[str, str]) -> None: ...

    def write(self, piece: bytes) -> None:
        """Send part of the response body as one HTTP chunk."""

    def end(self, trailers: dict[str, str] | None = None) -> None: ...

    def abort(self) -> None:
        """Abort a response that cannot be completed, so that the client notices the failure."""

    def close_after(self) -> None:
        """Close the connection after the response. Call this before the response begins."""

    def upgrade(self, raw_headers: bytes, receiver: UpgradeReceiver) -> UpgradeChannel:
        """Switch the connection from HTTP to a bidirectional byte stream, and return the channel for sending.

        The method first sends ``raw_headers``, which holds the status line and the headers of the response. All further
        data from the client goes to ``receiver``.
        """


class UpgradeReceiver(Protocol):
    """Receives the data that a client sends after a protocol upgrade."""

    def received(self, data: bytes) -> None: ...

    def drained(self) -> None:
        """Called when all pending output has been sent."""

    def disconnected(self) -> None: ...


class UpgradeChannel(Protocol):
    """Sends data to a client after a protocol upgrade."""

    @property
    def pending(self) -> int: ...

    def write(self, data: bytes) -> None: ...

    def close(self) -> None:
        """Close the connection after all pending data has been written."""

    def abort(self) -> None: ...


class Upload(Protocol):
    """The interface for receiving a request body in chunks when the body is too large to buffer."""

    def feed(self, data: bytes, resume: Callable[[], object]) -> bool:
        """Receive a chunk of the request body. Return False to pause the input until ``resume`` is called."""

    def end(self, done: Done) -> object:
        """Respond to the request, whose body is now complete."""

    def lost(self) -> object:
        """Abort the upload. Called when the client disconnects."""


BeginUpload = Callable[[str, Mapping[str, str]], Upload | None]
"""Takes the method and the headers, and returns an Upload. None means that the handler is called without the body."""


class PrefixHandler(Protocol):
    """Handles every request under a path prefix."""

    def body_limit(self, method: str, path: str) -> int:
        """Return the maximum number of bytes of a request body to buffer for the handler. The rest is discarded."""

    def __call__(self, request: Request, writer: ResponseWriter) -> None: ...


def http_error(code: int, text: str, **headers: str) -> Response:
    """Return a plain-text error response, as Go's http.Error does.

    The body is ``text`` followed by a newline. The response has the header ``X-Content-Type-Options: nosniff``.
    """
    return Response(
        code,
        text.encode() + b"\n",
        {"Content-Type": TEXT, "X-Content-Type-Options": "nosniff", **headers},
    )


def not_found() -> Response:
    return http_error(404, "404 page not found")


def method_not_allowed(allowed: str = "GET") -> Response:
    return http_error(405, "Method Not Allowed", Allow=allowed)
