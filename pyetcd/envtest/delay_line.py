"""Delays the bytes that the proxy sends to a client, as a slow network would."""

from __future__ import annotations

import struct
from tempfile import SpooledTemporaryFile
from typing import IO, Any

MEMORY_BYTES = 1 << 20
_HEADER = struct.Struct("dI")


class _Spool:
    """A queue of data with due times, in two files that stay in memory while they are small.

    Pausing the API server is no alternative, because it ends a watch that falls behind.
    """

    def __init__(self) -> None:
        self._reading = self._new_file()
        self._writing = self._new_file()

    def append(self, due: float, data: bytes) -> None:
        self._writing.write(_HEADER.pack(due, len(data)) + data)

    def pop(self) -> tuple[float, bytes] | None:
        if not (header := self._reading.read(_HEADER.size)):
            self._reading.close()
            self._reading, self._writing = self._writing, self._new_file()
            self._reading.seek(0)
            if not (header := self._reading.read(_HEADER.size)):
                return None
        due, size = _HEADER.unpack(header)
        return due, self._reading.read(size)

    def close(self) -> None:
        self._reading.close()
        self._writing.close()

    @staticmethod
    def _new_file() -> IO[bytes]:
        return SpooledTemporaryFile(MEMORY_BYTES)


class DelayLine:
    """Stands in for the transport ``client``, and delivers each write in order, ``seconds`` after it was made.

    Reading from the transport ``server`` pauses while the client does not read.
    """

    def __init__(self, clock: Any, client: Any, server: Any) -> None:
        self.seconds = 0.0
        self._clock = clock
        self._client = client
        self._server = server
        self._next: tuple[float, bytes] | None = None
        self._later = _Spool()
        self._timer: Any = None
        self._is_client_full = self._is_closing = False
        client.registerProducer(self, True)

    def write(self, data: bytes) -> None:
        if self._is_closing:
            return
        if self._next:
            self._later.append(self._clock.seconds() + self.seconds, data)
        elif self.seconds:
            self._next = self._clock.seconds() + self.seconds, data
            self._deliver()
        else:
            self._client.write(data)

    def loseConnection(self) -> None:
        self._is_closing = True
        self._deliver()

    def unregisterProducer(self) -> None:
        """Do nothing, because this object remains the producer until it has delivered everything."""

    def pauseProducing(self) -> None:
        self._is_client_full = True
        self._server.pauseProducing()

    def resumeProducing(self) -> None:
        self._is_client_full = False
        self._server.resumeProducing()
        self._deliver()

    def stopProducing(self) -> None:
        """Discard the waiting bytes, because the client has disconnected."""
        self._next = None
        self._is_closing = True
        self._later.close()

    def _deliver(self) -> None:
        now = self._clock.seconds()
        while self._next and self._next[0] <= now and not self._is_client_full:
            data = self._next[1]
            self._next = self._later.pop()
            self._client.write(data)
        if self._next:
            if not (self._is_client_full or (self._timer and self._timer.active())):
                self._timer = self._clock.callLater(self._next[0] - now, self._deliver)
        elif self._is_closing:
            self._later.close()
            self._client.unregisterProducer()
            self._client.loseConnection()
