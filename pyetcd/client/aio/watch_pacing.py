"""Keeps a busy watch from delaying the other watches of an AsyncClient.

grpcio delivers one response for every few event loop iterations. If a consumer occupies each iteration, its backlog
stays in the shared stream, ahead of the responses for locks, mappings and new watches. Busy consumers therefore pause
regularly, so that the backlog moves to their own queues.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

BUSY_SECONDS = 0.0003  # A consumer that needs less for a response is about as fast as the stream.
HANDOVER_ITERATIONS = 3  # Work that a consumer passes to a queue or to a new task runs within this many iterations.
BUSY_HANDOVER_SECONDS = 0.001  # Those iterations also include the client's own work.
WORK_SECONDS = 0.04  # between two pauses
POLL_SECONDS = 0.001
QUIET_POLLS = 3  # A pause ends when the streams have delivered nothing for this many polls.
MAX_PAUSE_SECONDS = 0.02  # A longer pause could exceed the timeout of a consumer that has changes to read.
BURST_SECONDS = 0.06  # A consumer that receives this much work during a pause also pauses after its next response.


class HandoverTimer:
    """Measures how long other tasks occupy the event loop after a consumer has received a response."""

    def __init__(self, now: Callable[[], float]) -> None:
        self.busy_seconds = 0.0
        self._now = now
        self._is_running = False

    def start(self) -> None:
        if not self._is_running:
            self._is_running = True
            self._count(self._now(), HANDOVER_ITERATIONS)

    def _count(self, started_at: float, iterations: int) -> None:
        if iterations:
            asyncio.get_running_loop().call_soon(self._count, started_at, iterations - 1)
        else:
            seconds = self._now() - started_at
            self.busy_seconds, self._is_running = (seconds if seconds >= BUSY_HANDOVER_SECONDS else 0.0), False


class WatchPacer:
    """``received`` counts the responses on all streams of a client."""

    def __init__(self, now: Callable[[], float]) -> None:
        self.received = 0
        self.now = now
        self._resumed_at = now()

    async def pause_if_due(self, busy_seconds: float, backlog: Callable[[], int]) -> None:
        """Pause a consumer that has spent ``busy_seconds`` on a response. ``backlog`` counts its unread responses."""
        if busy_seconds < BUSY_SECONDS or self.now() - self._resumed_at < WORK_SECONDS:
            return
        try:
            await self._pause(busy_seconds, backlog)
        except asyncio.CancelledError:  # A consumer with a short timeout gets its turn to read.
            self._resumed_at = self.now()
            raise

    async def _pause(self, busy_seconds: float, backlog: Callable[[], int]) -> None:
        before, quiet_polls = backlog(), 0
        await asyncio.sleep(POLL_SECONDS)  # Other busy consumers finish their responses, and pause too.
        end = self.now() + MAX_PAUSE_SECONDS
        while quiet_polls < QUIET_POLLS and self.now() < end:
            seen = self.received
            await asyncio.sleep(POLL_SECONDS)
            quiet_polls = quiet_polls + 1 if seen == self.received else 0
        if (backlog() - before) * busy_seconds < BURST_SECONDS:
            self._resumed_at = self.now()
