"""Sends single messages to a peer as POST requests when no stream is available."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from pyetcd.consensus.rafthttp.http_client import HTTPResponse, PeerConnection
from pyetcd.consensus.rafthttp.peer_status import PeerStatus
from pyetcd.consensus.rafthttp.shared_transport_state import TransportContext
from pyetcd.consensus.rafthttp.task_group import TaskGroup
from pyetcd.consensus.rafthttp.urls import Urls

MAX_QUEUED_MESSAGES = 64
MAX_QUEUED_BYTES = 16 << 20
"""The queue is full at this size. One message may exceed the limit, so that a message of any size can be sent."""
_CONNECTIONS = 4


def check_accepted(response: HTTPResponse) -> None:
    """Raise ConnectionError if the peer did not accept the request."""
    if response.status != 204:
        raise ConnectionError(response.body.decode("latin-1").strip() or f"unexpected http status {response.status}")


class Pipeline:
    """Sends each Raft message to a peer in a separate POST request, with at most four requests in flight.

    The callback ``lost`` is called for each request that fails.
    """

    def __init__(self, context: TransportContext, status: PeerStatus, urls: Urls, lost: Callable[[], object]) -> None:
        self._context = context
        self._status = status
        self._urls = urls
        self._lost = lost
        self._waiting: deque[bytes] = deque()
        self._idle = [PeerConnection(context.dialer) for _ in range(_CONNECTIONS)]
        self._workers = TaskGroup(context.dialer.reactor)

    @property
    def has_waiting(self) -> bool:
        """Whether any message is queued."""
        return bool(self._waiting)

    def send(self, message: bytes) -> bool:
        """Queue a message. Return False if the message is dropped because the queue is full."""
        if len(self._waiting) >= MAX_QUEUED_MESSAGES or sum(map(len, self._waiting)) >= MAX_QUEUED_BYTES:
            return False
        self._waiting.append(message)
        if self._idle:
            self._workers.start(self._work(self._idle.pop()))
        return True

    def close(self) -> None:
        self._waiting.clear()
        self._workers.cancel()
        for connection in self._idle:
            connection.close()

    async def _work(self, connection: PeerConnection) -> None:
        """Send the queued messages on ``connection``, and then return the connection to the pool of idle connections.

        The connection stays open for reuse. If the peer closes the idle connection, the next request reconnects.
        """
        try:
            while self._waiting:
                await self._post(connection, self._waiting.popleft())
        except BaseException:
            connection.close()
            raise
        self._idle.append(connection)

    async def _post(self, connection: PeerConnection, message: bytes) -> None:
        url = self._urls.current
        headers = {"Content-Type": "application/protobuf", **self._context.identity.request_headers()}
        try:
            check_accepted(await connection.request("POST", url, "/raft", headers, message))
        except OSError as error:
            self._urls.failed(url)
            self._status.deactivate("post", error)
            self._status.sent_failures += 1
            if isinstance(error, ConnectionRefusedError):
                self._context.raft.undelivered(message)
            self._lost()
        else:
            self._status.activate()
            self._status.sent_bytes += len(message)
