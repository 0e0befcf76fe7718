"""An HTTP/1.1 connection that uses Twisted's parser, but rejects invalid requests as Go's HTTP server does."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any

from twisted.web import http
from twisted.web.http_headers import Headers

from pyetcd.api.http.response_writer import REASONS, UpgradeReceiver
from pyetcd.api.http.router import HTTPRouter
from pyetcd.api.http.write_buffer import WriteBuffer

_HEADER_LIMIT = (1 << 20) + 4096
_MAX_FOLDED_LINES = 1000
_LINGER = 0.5
"""Seconds between closing the write side and closing the connection, as in Go."""
_CONTROL = re.compile(rb"[\x00-\x08\x0a-\x1f\x7f]")


def error_response(code: int, reason: str = "") -> bytes:
    """Return the response that Go's HTTP server sends if it rejects a request before any handler runs.

    The connection closes after this response.
    """
    text = f"{code} {REASONS[code]}" + (f": {reason}" if reason else "")
    body = "Unsupported transfer encoding" if code == 501 else text
    return f"HTTP/1.1 {text}\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n{body}".encode()


class GatewayChannel(http.HTTPChannel):
    """Twisted's HTTP/1.1 connection, with Go's limits and Go's responses to malformed requests."""

    MAX_LENGTH = _HEADER_LIMIT
    totalHeadersSize = _HEADER_LIMIT
    maxHeaders = 1 << 16
    delimiter = b"\n"  # Go accepts line endings with and without \r
    persistent: bool
    peer_name = ""
    """The client's address in gRPC's format, which the port sets. It is a SecurePeer on a TLS connection."""

    def __init__(self, router: HTTPRouter) -> None:
        super().__init__()  # type: ignore[no-untyped-call]
        self.router = router
        self.rejected = self._ended = False
        self._lingers = False
        self._folded = 0
        self._upgraded: UpgradedConnection | None = None
        self._gathered: list[bytes] | None = None

    def resetTimeout(self) -> None:
        """Use one timeout for reading all headers of a request, as Go's ReadHeaderTimeout does."""
        if not (self.line_mode and (self._receivedHeaderSize or self._buffer)):
            super().resetTimeout()  # type: ignore[no-untyped-call]

    def lineReceived(self, line: bytes) -> None:
        """Parse one line of the request, unless the request has already been rejected.

        A header may span only a limited number of lines. Twisted copies the entire header for each continuation line,
        so the CPU time would otherwise grow quadratically with the number of lines.
        """
        self._folded = self._folded + 1 if line[:1] in (b" ", b"\t") else 0
        if self._folded > _MAX_FOLDED_LINES:
            self.reject(431)
        if not self.rejected:
            super().lineReceived(line.removesuffix(b"\r"))  # type: ignore[no-untyped-call]

    def dataReceived(self, data: bytes) -> None:
        if self._upgraded is not None:
            self._upgraded.receiver.received(data)
        elif not self.rejected:
            super().dataReceived(data)  # type: ignore[no-untyped-call]

    def headerReceived(self, line: bytes) -> bool:
        """Process one request header, and return whether it is valid.

        Where Twisted and Go's HTTP server validate headers differently, this method follows Go.
        """
        name, _, value = line.partition(b":")
        known, value = name.lower(), value.strip(b" \t")
        if b" " in name:
            self.reject(400, "invalid header name")
        elif known == b"transfer-encoding" and value.lower() != b"chunked":
            self.reject(501)
        elif _CONTROL.search(value):
            self.reject(400)
        elif known == b"content-length" and value in self.requests[-1].requestHeaders.getRawHeaders(known, ()):
            return True  # a duplicate with the same value
        try:
            return not self.rejected and bool(super().headerReceived(line))  # type: ignore[no-untyped-call]
        except ValueError:  # a Content-Length with more digits than int() accepts
            self.reject(400)
            return False

    def rawDataReceived(self, data: bytes) -> None:
        if self._upgraded is None:  # otherwise the data was sent before the upgrade
            super().rawDataReceived(data)

    def allContentReceived(self) -> None:
        if self.requests:  # otherwise the response was sent before the body arrived
            super().allContentReceived()  # type: ignore[no-untyped-call]

    def client_ended(self) -> bool:
        """Record that the client has stopped sending. Return True if a request still needs a response.

        The server cannot tell a half-close from a disconnect, so this method handles both.
        """
        self._ended = True
        if self._upgraded is not None or not self._handlingRequest:
            return False
        for request in list(self.requests):
            request.client_ended()
        return bool(self._handlingRequest)

    def connectionLost(self, reason: Any = None) -> None:
        """Clean up after the connection has closed.

        This method breaks Twisted's reference cycles, so that the body of an interrupted request is freed immediately.
        """
        super().connectionLost(reason)  # type: ignore[no-untyped-call]
        self.rejected = True
        self.requests = []
        if self._upgraded is not None:
            self._upgraded.detach()
        self._transferDecoder = self._upgraded = self._requestProducer = None

    def requestDone(self, request: http.Request) -> None:
        """Move on to the next HTTP request after ``request`` has finished.

        If no request is left and the client has half-closed the connection, close the connection instead.
        """
        super().requestDone(request)  # type: ignore[no-untyped-call]
        if self._ended and not self._handlingRequest:
            self.loseConnection()

    def request_line(self) -> tuple[str, str]:
        """Return ``(method, target)`` for the request whose headers were just read.

        The target is the path and the query, such as ``/health?serializable=true``.
        """
        command: bytes = self._command
        path: bytes = self._path  # type: ignore[assignment]
        return command.decode("latin-1"), path.decode("latin-1")

    def respond_early(self) -> None:
        """Pass a request to the router without waiting for its body, because no handler would use the body.

        The connection closes after the response.
        """
        self.persistent = False
        request = self.requests[-1]
        self.setTimeout(None)  # type: ignore[no-untyped-call]
        self._handlingRequest = True
        self._lingers = True
        request.dispatch_to_router(self._command, self._path, self._version)

    def loseConnection(self) -> None:
        """Close the connection, either immediately or in two steps.

        If the client may still be sending, only the write side is closed now, and the socket is closed after a delay.
        The delay gives the client time to read the response. Closing a socket with unread data resets the connection,
        and the client could then lose the response.
        """
        transport: Any = self.transport
        if not self._lingers or not hasattr(transport, "loseWriteConnection"):
            super().loseConnection()  # type: ignore[no-untyped-call]
            return
        self._lingers = False
        self.rejected = True
        transport.loseWriteConnection()
        self.callLater(_LINGER, self.loseConnection)  # type: ignore[no-untyped-call]

    def _send100Continue(self) -> None:
        if self.length != 0 and not self.requests[-1].respond_before_body():
            super()._send100Continue()  # type: ignore[no-untyped-call]

    @property
    def full(self) -> bool:
        """True while the transport's write buffer is full."""
        return bool(self._waitingForTransport)

    def abort(self) -> None:
        self.transport.abortConnection()  # type: ignore[union-attr]

    def upgrade(self, raw_headers: bytes, receiver: UpgradeReceiver) -> UpgradedConnection:
        """Switch the connection from HTTP to another protocol.

        This method sends ``raw_headers``, which is the status line and the headers of the response. All further input
        goes to ``receiver`` instead of the HTTP parser. As in Go, the connection is aborted if the client has sent data
        after its request without waiting for this response.
        """
        self._upgraded = UpgradedConnection(self, receiver)
        if self._buffer:
            self.abort()
        else:
            self.transport.write(raw_headers)  # type: ignore[union-attr,call-arg,misc]
        return self._upgraded

    def checkPersistence(self, request: http.Request, version: bytes) -> bool:
        tokens = b",".join(request.requestHeaders.getRawHeaders(b"connection", [])).lower()
        wanted = {token.strip() for token in tokens.split(b",")}
        return b"keep-alive" in wanted if version == b"HTTP/1.0" else b"close" not in wanted

    def writeHeaders(self, version: bytes, code: bytes, reason: bytes, headers: Headers) -> None:
        """Write the status line and the headers, with every header name in title case as in Go.

        Go writes ``Www-Authenticate``, for example, whereas Twisted's own method would write ``WWW-Authenticate``.
        """
        lines = [b"%s %s %s\r\n" % (version, code, reason)]
        for name, values in headers.getAllRawHeaders():
            lines += [b"%s: %s\r\n" % (name.title(), value) for value in values]
        lines.append(b"\r\n")
        self.writeSequence(lines)

    def write(self, data: bytes) -> None:
        self.writeSequence([data])

    def writeSequence(self, pieces: Iterable[bytes]) -> None:
        if self._gathered is not None:
            self._gathered += pieces
        else:
            self.transport.writeSequence(pieces)  # type: ignore[union-attr,call-arg,misc]

    @contextmanager
    def buffered_writes(self) -> Iterator[None]:
        """Combine everything that is written inside the ``with`` block into one write.

        Some clients read from the socket only until they have the headers. Those clients work with etcd, because etcd
        buffers its output and sends a short body together with the headers. Separate writes would make those clients
        miss the body.
        """
        self._gathered = []
        try:
            yield
        finally:
            gathered, self._gathered = self._gathered, None
            self.writeSequence(gathered)

    def reject(self, code: int, reason: str = "") -> None:
        """Reject a malformed request and close the connection. Further input is ignored."""
        if self.rejected:
            return
        self.rejected = self._lingers = True
        self.transport.write(error_response(code, reason))  # type: ignore[union-attr,call-arg,misc]
        self.loseConnection()

    def _respondToBadRequestAndDisconnect(self) -> None:
        self.reject(400)

    def lineLengthExceeded(self, line: bytes) -> None:
        self.reject(431)


class UpgradedConnection:
    """A client connection that has switched from HTTP to another protocol, such as WebSocket.

    If the client stops reading the server's output, the server stops reading the client's input until the client
    catches up.
    """

    def __init__(self, channel: GatewayChannel, receiver: UpgradeReceiver) -> None:
        self.receiver = receiver
        self._channel = channel
        transport: Any = channel.transport
        self._write_buffer = WriteBuffer(transport.write, channel.full, self._drained, self._hold)
        channel.registerProducer(self._write_buffer, True)  # type: ignore[no-untyped-call]

    @property
    def pending(self) -> int:
        return self._write_buffer.pending

    def write(self, data: bytes) -> None:
        self._write_buffer.put(data)

    def close(self) -> None:
        self._write_buffer.end(self._close)

    def abort(self) -> None:
        self._channel.abort()

    def detach(self) -> None:
        """Break the reference cycles after the connection has closed."""
        self._write_buffer = WriteBuffer(bool, False, bool)
        del self.receiver

    def _hold(self) -> None:
        self._channel.transport.pauseProducing()  # type: ignore[union-attr]

    def _drained(self) -> None:
        self._channel.transport.resumeProducing()  # type: ignore[union-attr]
        self.receiver.drained()

    def _close(self) -> None:
        self._channel.unregisterProducer()  # type: ignore[no-untyped-call]
        self._channel.loseConnection()
