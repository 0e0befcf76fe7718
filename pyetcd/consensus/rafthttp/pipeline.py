"""Single messages to a peer, by POST: for want of a stream."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from pyetcd.consensus.rafthttp.http_client import Answer, PeerConnection
from pyetcd.consensus.rafthttp.local import Local
from pyetcd.consensus.rafthttp.peer_status import PeerStatus
from pyetcd.consensus.rafthttp.under_way import UnderWay
from pyetcd.consensus.rafthttp.urls import Urls

MOST_WAITING = 64
_CONNECTIONS = 4


def check_taken(answer: Answer) -> None:
    """Raises ConnectionError when the peer has not taken what was sent."""
    if answer.status != 204:
        raise ConnectionError(answer.body.decode("latin-1").strip() or f"unexpected http status {answer.status}")


class Pipeline:
    """Messages sent by a request each, four at a time at most; ``lost`` is called for each that fails."""

    def __init__(self, local: Local, status: PeerStatus, urls: Urls, lost: Callable[[], object]) -> None:
        self._local = local
        self._status = status
        self._urls = urls
        self._lost = lost
        self._waiting: deque[bytes] = deque()
        self._idle = [PeerConnection(local.dialer) for _ in range(_CONNECTIONS)]
        self._workers = UnderWay(local.dialer.reactor)

    @property
    def has_waiting(self) -> bool:
        """Tell whether a message waits for its turn."""
        return bool(self._waiting)

    def send(self, message: bytes) -> bool:
        """Queue a message; return False when it is dropped because too many wait already."""
        if len(self._waiting) >= MOST_WAITING:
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
        """Sends what waits; a connection that lies idle for long is closed by the peer."""
        try:
            while self._waiting:
                await self._post(connection, self._waiting.popleft())
        except BaseException:
            connection.close()
            raise
        self._idle.append(connection)

    async def _post(self, connection: PeerConnection, message: bytes) -> None:
        url = self._urls.current
        headers = {"Content-Type": "application/protobuf", **self._local.own.request_headers()}
        try:
            check_taken(await connection.ask("POST", url, "/raft", headers, message))
        except OSError as error:
            self._urls.failed(url)
            self._status.deactivate("post", error)
            self._status.sent_failures += 1
            if isinstance(error, ConnectionRefusedError):
                self._local.raft.undelivered(message)
            self._lost()
        else:
            self._status.activate()
            self._status.sent_bytes += len(message)
