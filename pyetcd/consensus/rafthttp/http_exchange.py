"""One HTTP/1.1 client connection to a peer. h11 encodes the requests and parses the responses."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import h11
from twisted.internet.defer import Deferred
from twisted.internet.protocol import Protocol
from twisted.python.failure import Failure

from pyetcd.transport.net.disconnect_reason import describe_cause

Response = tuple[int, dict[str, str], bytes]
"""The status, the headers with names in lower case, and the body."""


class HTTPExchange(Protocol):
    """A connection that carries one request at a time, and closes itself when it cannot carry another request."""

    transport: Any

    def __init__(self) -> None:
        self.closed = False
        self.drained: Deferred[None] | None = None
        """Fires when the write buffer has drained. None while writing is not paused."""
        self._http = h11.Connection(h11.CLIENT)
        self._pending: Deferred[Response] | None = None
        self._response: h11.Response | None = None
        self._body: list[bytes] = []

    def connectionMade(self) -> None:
        self.transport.registerProducer(self, True)

    def request(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes, *, is_complete: bool
    ) -> Deferred[Response]:
        """Send a request. Return a Deferred that fires with the response, or fails with ConnectionError.

        If ``is_complete`` is false, the caller sends the rest of the body with ``write``.
        """
        framing = ("Content-Length", str(len(body))) if is_complete else ("Transfer-Encoding", "chunked")
        try:
            pairs = (*headers.items(), framing)
            fields = [(name.encode(), value.strip(" \t").encode("latin-1")) for name, value in pairs]
            raw_headers = self._http.send(h11.Request(method=method, target=path, headers=fields))
        except (h11.LocalProtocolError, UnicodeError):  # the error's text could contain an authentication token
            raise ConnectionError(f"cannot send {method} {path}: a header has an invalid character") from None
        pending = self._pending = Deferred()
        self.transport.write(raw_headers + self._encode(body, is_complete))
        return pending

    def write(self, block: bytes, *, is_last: bool = False) -> None:
        """Send the next part of the request's body."""
        if not self.closed:
            self.transport.write(self._encode(block, is_last))

    def _encode(self, block: bytes, is_last: bool) -> bytes:
        data = self._http.send(h11.Data(block)) if block else b""  # an empty chunk would end the body
        return data + self._http.send(h11.EndOfMessage()) if is_last else data

    def abort(self) -> None:
        """Abort the connection and stop waiting for its response."""
        self._pending = None
        if not self.closed:
            self.closed = True
            self.transport.abortConnection()

    def dataReceived(self, data: bytes) -> None:
        pending = self._pending
        if pending is None:
            self.abort()
            return
        result: Response | Failure | None
        try:
            result = self._read(data)
        except h11.RemoteProtocolError as error:
            result = Failure(ConnectionError(f"malformed HTTP response: {error}"))
        if result is None:
            return
        self._pending = None
        # Bytes after the end of the response would be mistaken for the next response.
        if self._http.our_state is h11.DONE and self._http.their_state is h11.DONE and not self._http.trailing_data[0]:
            self._http.start_next_cycle()
        else:
            self.abort()
        pending.callback(result)

    def connectionLost(self, reason: Any = None) -> None:
        self.closed = True
        pending, self._pending = self._pending, None
        if pending is not None:
            try:
                response = self._read(b"")  # a response without a length ends with its connection
            except h11.RemoteProtocolError:
                response = None
            pending.callback(response or Failure(ConnectionError(describe_cause(reason) or "unexpected EOF")))
        self.resumeProducing()

    def _read(self, data: bytes) -> Response | None:
        """Parse the received bytes ``data``. Return the response once it is complete, and None until then.

        Empty ``data`` means that the peer has closed the connection.
        """
        self._http.receive_data(data)
        while True:
            event = self._http.next_event()
            if isinstance(event, h11.Response):
                self._response = event
            elif isinstance(event, h11.Data):
                self._body.append(event.data)
            elif isinstance(event, h11.EndOfMessage) and self._response is not None:
                headers = {name.decode(): value.decode("latin-1") for name, value in self._response.headers}
                body, self._body = b"".join(self._body), []
                return self._response.status_code, headers, body
            elif not isinstance(event, h11.InformationalResponse):
                return None

    # -- IPushProducer ---------------------------------------------------------------------------------------------

    def pauseProducing(self) -> None:
        self.drained = self.drained or Deferred()

    def resumeProducing(self) -> None:
        drained, self.drained = self.drained, None
        if drained is not None:
            drained.callback(None)

    def stopProducing(self) -> None: ...
