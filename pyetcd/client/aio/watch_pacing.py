"""Keeps a busy watch from delaying the other watches of an AsyncClient.

grpcio delivers one response for every few event loop iterations. If a consumer occupies each iteration, its backlog
stays in the shared stream, ahead of the responses for locks, mappings and new watches. Busy consumers therefore pause
regularly, so that the backlog moves to their own queues.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

BUSY_SECONDS = 0.0003  # A consumer that needs less for a response is about as fast as the stream.
WORK_SECONDS = 0.04  # between two pauses
QUIET_SECONDS = 0.003  # A pause ends when the streams have delivered nothing for this long.
MAX_PAUSE_SECONDS = 0.5


class WatchPacer:
    """``received`` counts the responses on all streams of a client."""

    def __init__(self, now: Callable[[], float]) -> None:
        self.received = 0
        self.now = now
        self._resumed_at = now()

    async def pause_if_due(self, busy_seconds: float) -> None:
        """Pause a consumer that has spent ``busy_seconds`` on a response, for at most a third of its time."""
        started = self.now()
        if busy_seconds < BUSY_SECONDS or started - self._resumed_at < WORK_SECONDS:
            return
        end, seen = started + min(max(busy_seconds, WORK_SECONDS) / 2, MAX_PAUSE_SECONDS), -1
        while seen != self.received and self.now() < end:
            seen = self.received
            await asyncio.sleep(QUIET_SECONDS)
        self._resumed_at = self.now()
