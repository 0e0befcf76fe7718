"""A pool of persistent connections to peers.

Connections are reused because opening a TLS connection costs ten times as much as sending a request.
"""

from __future__ import annotations

from collections.abc import Mapping

from pyetcd.consensus.rafthttp.dialer import Dialer
from pyetcd.consensus.rafthttp.http_client import HTTPResponse, PeerConnection

MAX_IDLE = 8
"""The maximum number of idle connections for each URL."""


class ConnectionPool:
    """A connection pool. Each request in flight has its own connection, and idle connections are reused."""

    def __init__(self, dialer: Dialer) -> None:
        self._dialer = dialer
        self._idle: dict[str, list[PeerConnection]] = {}
        self._closed = False

    async def request(self, method: str, url: str, path: str, headers: Mapping[str, str], body: bytes) -> HTTPResponse:
        """Send a request.

        If a reused connection turns out to be closed, retry on another connection. Raises OSError if the request times
        out, or if a new connection cannot be opened or is lost.
        """
        while (connection := self._take(url)) is not None:
            try:
                return await self._request(connection, method, url, path, headers, body)
            except ConnectionError:
                continue
        return await self._request(PeerConnection(self._dialer), method, url, path, headers, body)

    def close(self) -> None:
        self._closed = True
        for connections in self._idle.values():
            for connection in connections:
                connection.close()
        self._idle.clear()

    def _take(self, url: str) -> PeerConnection | None:
        """Take an open connection from the pool, or return None if there is no idle connection."""
        connections = self._idle.get(url, [])
        while connections:
            if (connection := connections.pop()).is_open:
                return connection
        return None

    async def _request(
        self, connection: PeerConnection, method: str, url: str, path: str, headers: Mapping[str, str], body: bytes
    ) -> HTTPResponse:
        response = await connection.request(method, url, path, headers, body)
        idle = self._idle.setdefault(url, [])
        if connection.is_open and not self._closed and len(idle) < MAX_IDLE:
            idle.append(connection)
        else:
            connection.close()
        return response
