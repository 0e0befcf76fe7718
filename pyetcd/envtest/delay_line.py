"""Delays the bytes that the proxy sends to a client, as a slow network would."""

from __future__ import annotations

from collections import deque
from typing import Any

MAX_BYTES = 8 << 20


class DelayLine:
    """Stands in for the transport ``client``, and delivers each write in order, ``seconds`` after it was made.

    Reading from the transport ``server`` pauses while MAX_BYTES are waiting, or while the client does not read.
    """

    def __init__(self, clock: Any, client: Any, server: Any) -> None:
        self.seconds = 0.0
        self._clock = clock
        self._client = client
        self._server = server
        self._waiting: deque[tuple[float, bytes]] = deque()
        self._size = 0
        self._timer: Any = None
        self._is_client_full = self._is_server_paused = self._is_closing = False
        client.registerProducer(self, True)

    def write(self, data: bytes) -> None:
        self._waiting.append((self._clock.seconds() + self.seconds, data))
        self._size += len(data)
        self._deliver()

    def loseConnection(self) -> None:
        self._is_closing = True
        self._deliver()

    def unregisterProducer(self) -> None:
        self._client.unregisterProducer()

    def pauseProducing(self) -> None:
        self._is_client_full = True
        self._regulate_server()

    def resumeProducing(self) -> None:
        self._is_client_full = False
        self._regulate_server()

    def stopProducing(self) -> None:
        """Discard the waiting bytes, because the client has disconnected."""
        self._waiting.clear()
        self._size = 0

    def _deliver(self) -> None:
        now = self._clock.seconds()
        while self._waiting and self._waiting[0][0] <= now:
            _, data = self._waiting.popleft()
            self._size -= len(data)
            self._client.write(data)
        if not self._waiting:
            if self._is_closing:
                self._client.loseConnection()
        elif not (self._timer and self._timer.active()):
            self._timer = self._clock.callLater(self._waiting[0][0] - now, self._deliver)
        self._regulate_server()

    def _regulate_server(self) -> None:
        should_pause = self._is_client_full or self._size >= MAX_BYTES
        if should_pause != self._is_server_paused and not self._is_closing:
            self._is_server_paused = should_pause
            (self._server.pauseProducing if should_pause else self._server.resumeProducing)()
