"""The HTTP/1.1 client for peer requests.

Ordinary requests go through the h11 library (http_exchange.py).

A Raft message stream is a long-lived response with one HTTP chunk per message. For a stream, this module only formats
the request headers (``encode_request_headers``) and parses the response headers (``parse_response_headers``).

Twisted's HTTP client is not used, because it takes twice as long to read a chunk: 5.1 µs instead of 2.5 µs
(tests/consensus/rafthttp/bench_streams.py).
"""

from __future__ import annotations

import json
from collections.abc import AsyncIterable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import urlsplit

from twisted.internet.defer import TimeoutError as Late

from pyetcd.consensus.rafthttp.dialer import Dialer
from pyetcd.transport.net.address import set_tcp_options

if TYPE_CHECKING:
    from pyetcd.consensus.rafthttp.http_exchange import HTTPExchange

PROGRESS_TIMEOUT = 5.0
"""The maximum seconds for which a connection may make no progress in reading or writing."""
REQUEST_ERRORS = (OSError, ValueError, LookupError, TypeError)
"""The exceptions that a request and the parsing of its response can raise."""


class HTTPResponse(NamedTuple):
    """An HTTP response. The header names are in lower case."""

    status: int
    headers: dict[str, str]
    body: bytes = b""

    def json(self) -> Any:
        """Return the decoded body. Raises ConnectionError unless the status is 200, and ValueError for invalid JSON."""
        if self.status != 200:
            raise ConnectionError(self.body.decode("utf-8", "replace").strip() or f"HTTP status {self.status}")
        return json.loads(self.body)


def encode_request_headers(method: str, url: str, path: str, headers: Mapping[str, str]) -> bytes:
    """Return the request line and the headers of a stream request. ``url`` is the peer's URL."""
    lines = [f"{method} {path} HTTP/1.1", f"Host: {urlsplit(url).netloc}"]
    lines += [f"{name}: {value}" for name, value in headers.items()]
    return "\r\n".join([*lines, "\r\n"]).encode("latin-1")


def parse_response_headers(raw_headers: bytes) -> HTTPResponse:
    """Parse the status and the headers of a stream's response. Raises ValueError if they are malformed."""
    first, *lines = raw_headers.decode("latin-1").split("\r\n")
    version, _, rest = first.partition(" ")
    if not version.startswith("HTTP/1."):
        raise ValueError("malformed HTTP response")
    pairs = (line.partition(":") for line in lines if line)
    return HTTPResponse(int(rest[:3]), {name.lower(): value.strip() for name, _, value in pairs})


class PeerConnection:
    """An HTTP connection to a peer.

    The first request opens the connection. If the peer closes the connection, the next request reopens it. A request
    raises OSError if the connection cannot be opened, if the connection is lost, or if the response times out.
    """

    def __init__(self, dialer: Dialer, timeout: float | None = None) -> None:
        self._timeout = timeout
        self._dialer = dialer
        self._url = ""
        self._exchange: HTTPExchange | None = None

    async def request(
        self,
        method: str,
        url: str,
        path: str,
        headers: Mapping[str, str],
        body: bytes = b"",
        body_stream: AsyncIterable[bytes] | None = None,
    ) -> HTTPResponse:
        """Send a request and return its response.

        To stream a long request body, pass ``body_stream``. Its bytes are sent after ``body`` with chunked transfer
        encoding. A streamed request has no timeout.
        """
        exchange = await self._open(url)
        if body_stream is not None:
            set_tcp_options(exchange.transport.getHandle())
        headers = {"Host": urlsplit(url).netloc, **headers}
        try:
            response = exchange.request(method, path, headers, body, is_complete=body_stream is None)
            if body_stream is None:
                response.addTimeout(self._timeout or PROGRESS_TIMEOUT, self._dialer.reactor)
            else:
                await _write_blocks(exchange, body_stream)
            return HTTPResponse(*await response)
        except Late:
            self.close()
            raise TimeoutError from None
        except BaseException:
            self.close()
            raise

    @property
    def is_open(self) -> bool:
        return self._exchange is not None and not self._exchange.closed

    def close(self) -> None:
        exchange, self._exchange = self._exchange, None
        if exchange is not None:
            exchange.abort()

    async def _open(self, url: str) -> HTTPExchange:
        if self._exchange is None or self._exchange.closed or url != self._url:
            from pyetcd.consensus.rafthttp.http_exchange import HTTPExchange  # a member starts without importing h11

            self.close()
            self._exchange = await self._dialer.connect(url, HTTPExchange())
            self._url = url
        return self._exchange


async def _write_blocks(exchange: HTTPExchange, blocks: AsyncIterable[bytes]) -> None:
    """Send the rest of a request's body. Stop early if the peer rejects the request or closes the connection."""
    async for block in blocks:
        if exchange.closed:
            return
        exchange.write(block)
        if exchange.drained is not None:
            await exchange.drained
    exchange.write(b"", is_last=True)
