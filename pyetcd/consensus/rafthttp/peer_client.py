"""The HTTP client for all requests to other members, except for the Raft transport.

Connections are reused because opening a TLS connection costs ten times as much as sending a request.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping

from twisted.internet.defer import DeferredSemaphore

from pyetcd.consensus.rafthttp.dialer import Dialer
from pyetcd.consensus.rafthttp.headers import CLUSTER_MISMATCH
from pyetcd.consensus.rafthttp.http_client import HTTPResponse, PeerConnection

MAX_CONNECTIONS = 256
"""The maximum number of connections for each URL. Further requests wait for a connection."""


class PeerClient:
    """Sends requests over a bounded pool of persistent connections, and rejects responses from other clusters.

    Args:
        cluster_id: The ID of this member's cluster, or 0 if the member does not know the ID yet.
        timeout: The seconds to wait for a response. The default is the timeout of the Raft transport.
    """

    def __init__(self, dialer: Dialer, cluster_id: int = 0, timeout: float | None = None) -> None:
        self._dialer = dialer
        self._cluster_id = f"{cluster_id:x}" if cluster_id else ""
        self._timeout = timeout
        self._idle: dict[str, list[PeerConnection]] = {}
        self._slots: dict[str, DeferredSemaphore] = defaultdict(lambda: DeferredSemaphore(MAX_CONNECTIONS))
        self._closed = False

    async def request(
        self, method: str, urls: Iterable[str], path: str, body: bytes = b"", headers: Mapping[str, str] | None = None
    ) -> HTTPResponse:
        """Send a request to one member, trying each of its peer URLs until the member responds.

        If the request fails at every URL, the OSError of the last attempt is raised.
        """
        fields = {"Content-Type": "application/protobuf", **(headers or {})}
        if self._cluster_id:
            fields["X-Etcd-Cluster-ID"] = self._cluster_id
        failure: OSError = ConnectionError("the member has no peer URL")
        for url in urls:
            try:
                async with self._slots[url]:
                    response = await self._request_at(method, url, path, fields, body)
                self._check_cluster(url, response)
                return response
            except OSError as error:
                failure = error
        raise failure

    def _check_cluster(self, url: str, response: HTTPResponse) -> None:
        """Raise ConnectionError if another cluster has responded. Not every server checks the request's cluster ID."""
        remote_id = response.headers.get("x-etcd-cluster-id", self._cluster_id)
        status, text = CLUSTER_MISMATCH
        is_rejected = response.status == status and response.body.strip() == text.encode()
        if is_rejected or (self._cluster_id and remote_id != self._cluster_id):
            raise ConnectionError(f"{text}: {url} is not in cluster {self._cluster_id}. Check the member's peer URLs")

    async def _request_at(
        self, method: str, url: str, path: str, headers: Mapping[str, str], body: bytes
    ) -> HTTPResponse:
        """Send a request to ``url``. If a reused connection turns out to be closed, retry on another connection."""
        while (connection := self._take(url)) is not None:
            try:
                return await self._request(connection, method, url, path, headers, body)
            except ConnectionError:
                continue
            except TimeoutError:  # After a network failure, each idle connection would cost another timeout.
                for idle in self._idle.pop(url, []):
                    idle.close()
                raise
        return await self._request(PeerConnection(self._dialer, self._timeout), method, url, path, headers, body)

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
        if connection.is_open and not self._closed:
            idle.append(connection)
        else:
            connection.close()
        return response
