"""A minimal HTTP/1.1 client for peer requests, which sends one request at a time on each connection.

Streams are responses with one chunk per message. Twisted's client would work, but takes twice as long to read a chunk:
5.1 µs instead of 2.5 µs (tests/consensus/rafthttp/bench_streams.py).
"""

from __future__ import annotations

from collections.abc import AsyncIterable, Mapping
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from twisted.internet.defer import Deferred
from twisted.internet.defer import TimeoutError as Late
from twisted.internet.protocol import Protocol
from twisted.python.failure import Failure

from pyetcd.consensus.rafthttp.chunked_encoding import LAST_CHUNK, Unchunker, chunk
from pyetcd.consensus.rafthttp.dialer import Dialer
from pyetcd.transport.net.address import tune
from pyetcd.transport.net.disconnect_reason import describe_cause

PROGRESS_TIMEOUT = 5.0
"""The maximum seconds for which a connection may make no progress in reading or writing."""


class HTTPResponse(NamedTuple):
    """An HTTP response. The header names are in lower case."""

    status: int
    headers: dict[str, str]
    body: bytes = b""


def request_head(method: str, url: str, path: str, headers: Mapping[str, str]) -> bytes:
    """Return the request line and the headers. ``url`` is the peer's URL."""
    lines = [f"{method} {path} HTTP/1.1", f"Host: {urlsplit(url).netloc}"]
    lines += [f"{name}: {value}" for name, value in headers.items()]
    return "\r\n".join([*lines, "\r\n"]).encode("latin-1")


def read_head(head: bytes) -> HTTPResponse:
    """Parse the status and the headers of a response. Raises ValueError if they are malformed."""
    first, *lines = head.decode("latin-1").split("\r\n")
    version, _, rest = first.partition(" ")
    if not version.startswith("HTTP/1."):
        raise ValueError("malformed HTTP response")
    pairs = (line.partition(":") for line in lines if line)
    return HTTPResponse(int(rest[:3]), {name.lower(): value.strip() for name, _, value in pairs})


class ResponseReader:
    """Parses one response incrementally."""

    def __init__(self) -> None:
        self._answer: HTTPResponse | None = None
        self._data = b""
        self._length: int | None = None
        self._unchunker: Unchunker | None = None

    def feed(self, data: bytes) -> HTTPResponse | None:
        """Return the response once it is complete. Raises ValueError if it is malformed."""
        if self._answer is None:
            head, end, data = (self._data + data).partition(b"\r\n\r\n")
            if not end:
                self._data = head
                return None
            self._begin(read_head(head))
        self._data += data if self._unchunker is None else self._unchunker.feed(data)
        ended = len(self._data) == self._length if self._unchunker is None else self._unchunker.ended
        return self.end() if ended else None

    def end(self) -> HTTPResponse | None:
        """Return the response as received so far, or None if its headers are incomplete."""
        return None if self._answer is None else self._answer._replace(body=self._data)

    @property
    def ends_with_connection(self) -> bool:
        return self._answer is not None and self._length is None and self._unchunker is None

    def _begin(self, response: HTTPResponse) -> None:
        self._answer, self._data = response, b""
        if response.status == 204:
            self._length = 0
        elif response.headers.get("transfer-encoding") == "chunked":
            self._unchunker = Unchunker()
        elif "content-length" in response.headers:
            self._length = int(response.headers["content-length"])


class Exchange(Protocol):
    """An HTTP/1.1 client connection that carries one request at a time."""

    transport: Any

    def __init__(self) -> None:
        self.lost = False
        self.drained: Deferred[None] | None = None
        """Fires when the write buffer has drained. None while writing is not paused."""
        self._answered: Deferred[HTTPResponse] | None = None
        self._reader = ResponseReader()

    def connectionMade(self) -> None:
        self.transport.registerProducer(self, True)

    def expect(self) -> Deferred[HTTPResponse]:
        """Return a Deferred that fires with the next response, or fails with ConnectionError."""
        self._reader = ResponseReader()
        self._answered = Deferred()
        return self._answered

    def dataReceived(self, data: bytes) -> None:
        if self._answered is None:
            self.transport.abortConnection()
            return
        try:
            response = self._reader.feed(data)
        except ValueError as error:
            self._end(Failure(ConnectionError(str(error))))
        else:
            if response is not None:
                self._end(response)

    def connectionLost(self, reason: Any = None) -> None:
        self.lost = True
        self.resumeProducing()
        response = self._reader.end() if self._reader.ends_with_connection else None
        self._end(response or Failure(ConnectionError(describe_cause(reason) or "unexpected EOF")))

    def abort(self) -> None:
        """Abort the connection and stop waiting for its response."""
        self._answered = None
        self.transport.abortConnection()

    def _end(self, result: HTTPResponse | Failure) -> None:
        future, self._answered = self._answered, None
        if future is not None:
            future.callback(result)

    # -- IPushProducer ---------------------------------------------------------------------------------------------

    def pauseProducing(self) -> None:
        self.drained = self.drained or Deferred()

    def resumeProducing(self) -> None:
        drained, self.drained = self.drained, None
        if drained is not None:
            drained.callback(None)

    def stopProducing(self) -> None: ...


class PeerConnection:
    """An HTTP connection to a peer that opens on demand and reopens after the peer closes it.

    Failures raise OSError.
    """

    def __init__(self, dialer: Dialer) -> None:
        self._dialer = dialer
        self._url = ""
        self._exchange: Exchange | None = None

    async def ask(
        self,
        method: str,
        url: str,
        path: str,
        headers: Mapping[str, str],
        body: bytes = b"",
        more: AsyncIterable[bytes] | None = None,
    ) -> HTTPResponse:
        """Send a request and return its response.

        If ``more`` is given, its blocks are sent after ``body`` with chunked transfer encoding, and the request has no
        timeout.
        """
        exchange = await self._open(url)
        if more is not None:
            tune(exchange.transport.getHandle())
        framing = {"Content-Length": str(len(body))} if more is None else {"Transfer-Encoding": "chunked"}
        head = request_head(method, url, path, {**headers, **framing})
        future = exchange.expect()
        try:
            exchange.transport.write(head + (body if more is None else chunk(body)))
            if more is not None:
                await self._write_chunks(exchange, more)
            response = await (self._with_timeout(future) if more is None else future)
        except BaseException:
            self.close()
            raise
        if response.headers.get("connection") == "close":
            self.close()
        return response

    @property
    def is_open(self) -> bool:
        return self._exchange is not None and not self._exchange.lost

    def close(self) -> None:
        exchange, self._exchange = self._exchange, None
        if exchange is not None and not exchange.lost:
            exchange.abort()

    async def _open(self, url: str) -> Exchange:
        if self._exchange is None or self._exchange.lost or url != self._url:
            self.close()
            self._exchange = await self._dialer.connect(url, Exchange())
            self._url = url
        return self._exchange

    async def _write_chunks(self, exchange: Exchange, blocks: AsyncIterable[bytes]) -> None:
        async for block in blocks:
            if exchange.lost:
                return
            if block:
                exchange.transport.write(chunk(block))
            if exchange.drained is not None:
                await exchange.drained
        exchange.transport.write(LAST_CHUNK)

    async def _with_timeout(self, future: Deferred[HTTPResponse]) -> HTTPResponse:
        try:
            return await future.addTimeout(PROGRESS_TIMEOUT, self._dialer.reactor)
        except Late:
            raise TimeoutError from None
