"""An HTTP/1.1 request class for twisted.web. Responses match those of Go's HTTP server byte for byte."""

from __future__ import annotations

import re
from collections.abc import Callable
from contextlib import nullcontext
from typing import Any

from twisted.web import http
from twisted.web.http_headers import Headers

from pyetcd.api.http import response_writer
from pyetcd.api.http.http1_connection import GatewayChannel
from pyetcd.api.http.response_writer import HANG_UP, REASONS, Response
from pyetcd.api.http.write_buffer import WriteBuffer
from pyetcd.go_compat.url_paths import BadTarget

_BUFFERED = 2048
"""Go sends a Content-Length for responses up to this size, and uses chunked encoding for longer ones."""
_JOINED = 1 << 16
"""Bodies up to this size are copied, so that they are sent in the same write as the headers."""
_BODY_LIMIT = 256 << 10
"""The number of bytes of an unwanted body that are discarded. A larger body closes the connection."""
_HOST = re.compile(r"[A-Za-z0-9!$%&'()*+,\-._~:;=\[\]@]*")


class GatewayRequest(http.Request):
    """An HTTP/1.1 request that is also the ResponseWriter through which its handler responds.

    The request body is discarded unless the handler needs the body.
    """

    channel: GatewayChannel
    lost = False
    on_lost: Callable[[], object] | None = None
    on_drain: Callable[[], object] | None = None
    on_end: Callable[[], object] | None = None
    _size = 0
    _body_limit = 0
    _early = False
    _upload: response_writer.Upload | None = None

    def gotLength(self, length: int | None) -> None:
        self.on_lost = self.on_drain = self.on_end = None
        self._size = 0
        self._body = bytearray()  # the body can arrive one byte at a time
        self._extra: dict[str, str] = {}
        self._write_buffer: WriteBuffer | None = None
        command, target = self.channel.request_line()
        self._body_limit = self.channel.router.body_limit(command, target)
        begin_upload = self.channel.router.upload(target)
        self._upload = None if begin_upload is None else begin_upload(command, self._headers())
        if self._upload is not None:
            self.on_lost = self._upload.lost

    def handleContentChunk(self, data: bytes) -> None:
        if self._early or self.channel.rejected:
            return
        if self._upload is not None:
            if not self._upload.feed(data, self._resume_reading):
                self.channel.transport.pauseProducing()  # type: ignore[union-attr]
            return
        self._size += len(data)
        if self._size <= self._body_limit:
            self._body += data
        elif self._size > max(_BODY_LIMIT, self._body_limit):
            self._too_large()

    def _resume_reading(self) -> None:
        if not self.lost:
            self.channel.transport.resumeProducing()  # type: ignore[union-attr]

    def _too_large(self) -> None:
        """Respond immediately to a request whose body is too large, and discard the rest of the body."""
        self._body.clear()
        self._early = True
        self.channel.respond_early()

    def respond_before_body(self) -> bool:
        """If no handler needs the request body, send the final response now instead of 100 Continue.

        Return whether a response was sent.
        """
        self._early = not self._body_limit and self._upload is None
        if self._early:
            self.channel.respond_early()
        return self._early

    def connectionLost(self, reason: Any) -> None:
        self.lost = True
        super().connectionLost(reason)  # type: ignore[no-untyped-call]
        on_lost = self.on_lost
        self._break_cycles()
        if on_lost is not None:
            on_lost()

    def _cleanup(self) -> None:
        """Clean up the request. Twisted calls this method when the response is complete."""
        self._break_cycles()
        super()._cleanup()  # type: ignore[no-untyped-call]

    def _break_cycles(self) -> None:
        """Break the request's reference cycles, so that its memory is freed immediately.

        Otherwise, the memory would stay in use for a long time, because the server rarely runs a full garbage
        collection.
        """
        self.on_lost = self.on_drain = self.on_end = self._upload = self._write_buffer = None

    def client_ended(self) -> None:
        """Notify the handler that the client has disconnected or has closed its sending side of the connection."""
        if self.on_end is not None:
            self.on_end()

    def requestReceived(self, command: bytes, path: bytes, version: bytes) -> None:
        if not self.channel.rejected:
            self.dispatch_to_router(command, path, version)

    def dispatch_to_router(self, command: bytes, path: bytes, version: bytes) -> None:
        """Pass the request to the router."""
        self.method, self.uri, self.clientproto = command, path, version
        self.responseHeaders = Headers()
        headers = self._headers()
        error_text = self._host_error(headers)
        if error_text is not None:
            self.channel.reject(400, error_text)
            return
        if headers.get("expect", "100-continue").lower() != "100-continue":
            self.respond(Response(417, headers={"Connection": "close"}, close=True))
            return
        method, target = command.decode("latin-1"), path.decode("latin-1")
        if (method, target) == ("OPTIONS", "*"):
            self.respond(Response(200, headers={"Content-Length": "0"}))
            return
        if self._upload is not None:
            self.on_lost = None
            self._upload.end(self.respond)
            return
        body = None if self._size > self._body_limit > 0 else bytes(self._body)
        self._body.clear()
        try:
            self.channel.router.handle(method, target, headers, self, body)
        except BadTarget:
            self.channel.reject(400)

    def _headers(self) -> dict[str, str]:
        return {
            name.lower().decode("latin-1"): values[0].decode("latin-1")
            for name, values in self.requestHeaders.getAllRawHeaders()
        }

    def _host_error(self, headers: dict[str, str]) -> str | None:
        hosts = self.requestHeaders.getRawHeaders(b"host", [])
        if len(hosts) > 1:
            return ""
        if not hosts and self.clientproto == b"HTTP/1.1":
            return "missing required Host header"
        return None if _HOST.fullmatch(headers.get("host", "")) else "malformed Host header"

    # -- ResponseWriter ---------------------------------------------------------------------------------------------

    @property
    def peer(self) -> str:
        return self.channel.peer_name

    @property
    def pending(self) -> int:
        return 0 if self._write_buffer is None else self._write_buffer.pending

    def add_headers(self, headers: dict[str, str]) -> None:
        self._extra.update(headers)

    def close_after(self) -> None:
        self.channel.persistent = False

    def respond(self, response: Response) -> None:
        if self.lost or self.finished:
            return
        if response is HANG_UP:
            self.abort()
            return
        self.on_lost = None
        length_known = self._knows_length(response)
        has_length = length_known and "Content-Length" not in response.headers and response.code != 204
        self._set_headers(response, len(response.body) if has_length else None, length_known)
        with self.channel.buffered_writes() if len(response.body) <= _JOINED else nullcontext():
            self.write_now(response.body)
        self.finish()  # type: ignore[no-untyped-call]

    def begin(self, code: int, headers: dict[str, str]) -> None:
        if self.lost:
            return
        self._set_headers(Response(code, headers=headers), None, False)
        self._write_buffer = WriteBuffer(self.write_now, self.channel.full, self._drained)
        self.channel.registerProducer(self._write_buffer, True)  # type: ignore[no-untyped-call]

    def write(self, piece: bytes) -> None:
        if self._write_buffer is not None and not self.lost:
            self._write_buffer.put(piece)

    def end(self, trailers: dict[str, str] | None = None) -> None:
        if self._write_buffer is not None and not self.lost:
            self._write_buffer.end(lambda: self._finish(trailers or {}))

    def abort(self) -> None:
        if not self.lost:
            self.channel.abort()

    def upgrade(self, raw_headers: bytes, receiver: response_writer.UpgradeReceiver) -> response_writer.UpgradeChannel:
        return self.channel.upgrade(raw_headers, receiver)

    def write_now(self, data: bytes) -> None:
        if not self.lost:
            http.Request.write(self, data)

    def _drained(self) -> None:
        if self.on_drain is not None:
            self.on_drain()

    def _finish(self, trailers: dict[str, str]) -> None:
        self.on_lost = None
        if not self.startedWriting:
            self.write_now(b"")
        if trailers and self.chunked:
            self.chunked = 0
            lines = "".join(f"{name}: {value}\r\n" for name, value in trailers.items())
            self.channel.write(f"0\r\n{lines}\r\n".encode())
        self.channel.unregisterProducer()  # type: ignore[no-untyped-call]
        self.finish()  # type: ignore[no-untyped-call]

    def _set_headers(self, response: Response, length: int | None, length_known: bool) -> None:
        """Set the response headers in the same order as Go's HTTP server.

        The headers from the handler come first, sorted by name. Date, Content-Length, Content-Type and Connection
        follow.
        """
        lines = sorted({**response.headers, **self._extra}.items())
        lines.append(("Date", http.datetimeToString().decode()))
        if length is not None:
            lines.append(("Content-Length", str(length)))
        if response.sniffed_type:
            lines.append(("Content-Type", response.sniffed_type))
        connection = self._connection_header(response, length_known)
        if connection:
            lines.append(("Connection", connection))
        for name, value in lines:
            self.responseHeaders.addRawHeader(name.encode(), value.encode("latin-1", "replace"))
        self.setResponseCode(response.code, REASONS[response.code].encode())

    def _knows_length(self, response: Response) -> bool:
        if len(response.body) > _BUFFERED:
            return False
        return self.method != b"HEAD" or bool(response.body)

    def _connection_header(self, response: Response, length_known: bool) -> str:
        """Return the value of a response's Connection header, or "" to omit the header.

        This method also decides whether the connection stays open after the response.

        Args:
            response: The response that is about to be sent.
            length_known: Whether the client can find the end of the response without waiting for the connection to
                close. If false, an HTTP/1.0 connection is closed.
        """
        if response.close:
            self.channel.persistent = False
            return ""
        if self.clientproto == b"HTTP/1.0":
            self.channel.persistent = self.channel.persistent and length_known
            return "keep-alive" if self.channel.persistent else ""
        return "" if self.channel.persistent else "close"
