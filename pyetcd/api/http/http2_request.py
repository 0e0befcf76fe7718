"""Serves a non-gRPC request on an HTTP/2 stream over TLS.

The responses have the same content as over HTTP/1.1, and are sent in the same way as by Go's http2 package.
"""

from __future__ import annotations

import email.utils
from collections.abc import Callable, Iterable
from typing import Any

from pyetcd.api.http.response_writer import HANG_UP, Response, UpgradeChannel, UpgradeReceiver
from pyetcd.api.http.router import HTTPRouter
from pyetcd.go_compat.url_paths import BadTarget
from pyetcd.transport.http2.non_grpc_requests import PlainStream

_BUFFERED = 4096
"""Go sends a Content-Length for responses up to this size."""
_UNREAD = 256 << 10
"""The number of bytes of an unwanted body to wait for.

With a larger body, the response is sent before the body ends.
"""
_CONNECTION_HEADERS = frozenset(("connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade"))
"""Connection-specific headers, which HTTP/2 does not allow (RFC 9113 §8.2.2)."""


class StreamResponseWriter:
    """Writes the response to a non-gRPC request on an HTTP/2 stream.

    The request body is discarded unless the handler needs it.

    Implements ResponseWriter and Receiver (transport/http2/non_grpc_requests.py).
    """

    def __init__(self, router: HTTPRouter, plain: PlainStream) -> None:
        self.lost = False
        self.on_lost: Callable[[], object] | None = None
        self.on_end: Callable[[], object] | None = None  # the end of a request does not half-close an HTTP/2 connection
        self._router = router
        self._plain = plain
        self._extra: dict[str, str] = {}
        self._finished = self._dispatched = False
        self._read_headers()
        self._body = bytearray()  # the body can arrive one byte at a time
        self._size = 0
        self._body_limit = router.body_limit(self._method, self._target)
        plain.call.on_cancel = self._disconnected

    def _read_headers(self) -> None:
        self._headers: dict[str, str] = {}
        for name, value in self._plain.fields:
            self._headers.setdefault(name.decode("latin-1"), value.decode("latin-1"))
        self._method = self._headers.pop(":method", "")
        self._target = self._headers.pop(":path", "")
        authority = self._headers.pop(":authority", "")
        if authority:
            self._headers["host"] = authority
        self._headers.pop(":scheme", None)

    # -- the request's body ----------------------------------------------------------------------------------------

    def body(self, piece: bytes) -> None:
        if self._dispatched:
            return
        self._size += len(piece)
        if self._size <= self._body_limit:
            self._body += piece
        elif self._size > max(_UNREAD, self._body_limit):
            self._dispatch(None)

    def ended(self) -> None:
        if not self._dispatched:
            self._dispatch(None if self._size > self._body_limit > 0 else bytes(self._body))

    def _dispatch(self, body: bytes | None) -> None:
        self._dispatched = True
        self._body.clear()
        try:
            self._router.handle(self._method, self._target, self._headers, self, body)
        except BadTarget:
            self.respond(Response(400))

    def _disconnected(self) -> None:
        self.lost = True
        on_lost, self.on_lost = self.on_lost, None
        if on_lost is not None:
            on_lost()

    # -- ResponseWriter --------------------------------------------------------------------------------------------

    @property
    def peer(self) -> str:
        return self._plain.call.peer

    @property
    def pending(self) -> int:
        return self._plain.call.pending

    @property
    def on_drain(self) -> Callable[[], Any] | None:
        return self._plain.call.on_drain

    @on_drain.setter
    def on_drain(self, drained: Callable[[], Any] | None) -> None:
        self._plain.call.on_drain = drained

    def add_headers(self, headers: dict[str, str]) -> None:
        self._extra.update(headers)

    def close_after(self) -> None:
        """Ignore the request to close the connection after the response, because other streams share the connection."""

    def respond(self, response: Response) -> None:
        if self._finished:
            return
        self._finished = True
        if response is HANG_UP:
            self.abort()
            return
        known = len(response.body) <= _BUFFERED and "Content-Length" not in response.headers
        bodiless = not response.body or self._method == "HEAD"
        self._send_headers(response, len(response.body) if known else None, last=bodiless)
        if not bodiless:
            self._plain.write(response.body)
            self._plain.end()

    def begin(self, code: int, headers: dict[str, str]) -> None:
        self._send_headers(Response(code, headers=headers), None, last=False)

    def write(self, piece: bytes) -> None:
        self._plain.write(piece)

    def end(self, trailers: dict[str, str] | None = None) -> None:
        self._finished = True
        self._plain.end((name.lower().encode(), value.encode()) for name, value in (trailers or {}).items())

    def abort(self) -> None:
        self._plain.reset()

    def upgrade(self, raw_headers: bytes, receiver: UpgradeReceiver) -> UpgradeChannel:
        raise NotImplementedError("HTTP/2 does not support protocol upgrades")

    def _send_headers(self, response: Response, length: int | None, *, last: bool) -> None:
        """Send the response headers in the same order as Go's HTTP server.

        The headers set by the handler come first, sorted by name. Content-Type, Content-Length and Date follow.
        """
        lines: list[tuple[str, str]] = sorted({**response.headers, **self._extra}.items())
        if response.sniffed_type:
            lines.append(("content-type", response.sniffed_type))
        if length is not None:
            lines.append(("content-length", str(length)))
        lines.append(("date", email.utils.formatdate(usegmt=True)))
        self._plain.send_headers(response.code, _fields(lines), last=last)


def _fields(lines: Iterable[tuple[str, str]]) -> list[tuple[bytes, bytes]]:
    return [
        (name.lower().encode(), value.encode("latin-1", "replace"))
        for name, value in lines
        if name.lower() not in _CONNECTION_HEADERS
    ]
