"""Buffers the output for a slow client while Twisted reports that the transport is full."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from twisted.internet.interfaces import IPushProducer
from zope.interface import implementer


@implementer(IPushProducer)
class WriteBuffer:
    """Writes chunks in order, either immediately or when the transport accepts more data.

    ``pending`` counts the waiting chunks, and the chunk that filled the transport, which may still hold all of it.
    """

    def __init__(
        self,
        write: Callable[[bytes], object],
        full: bool,
        drained: Callable[[], object],
        paused: Callable[[], object] = lambda: None,
    ) -> None:
        self._write = write
        self._drained = drained
        self._paused = paused
        self._full = full
        self._waiting: deque[bytes] = deque()
        self._at_end: Callable[[], object] | None = None
        self._last_size = 0  # of the chunk that filled the transport
        self.pending = 0

    def put(self, piece: bytes) -> None:
        if self._full or self._waiting:
            self._waiting.append(piece)
            self.pending += len(piece)
        else:
            self._send(piece)

    def _send(self, piece: bytes) -> None:
        self._write(piece)
        if self._full:
            self._last_size = len(piece)
            self.pending += len(piece)

    def end(self, on_done: Callable[[], object]) -> None:
        """Call ``on_done`` after the last chunk has been written."""
        if self._waiting:
            self._at_end = on_done
        else:
            on_done()

    def pauseProducing(self) -> None:
        self._full = True
        self._paused()

    def resumeProducing(self) -> None:
        self._full = False
        self.pending -= self._last_size
        self._last_size = 0
        while self._waiting and not self._full:
            piece = self._waiting.popleft()
            self.pending -= len(piece)
            self._send(piece)
        if self._waiting:
            return
        if self._at_end is not None:
            on_done, self._at_end = self._at_end, None
            on_done()
        elif not self._full:
            self._drained()

    def stopProducing(self) -> None:
        self._waiting.clear()
        self.pending = self._last_size = 0
        self._at_end = None
