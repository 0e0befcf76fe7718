"""A timer wheel, which tracks the deadlines of many connections with a single event loop timer."""

from __future__ import annotations

import heapq
from collections.abc import Callable
from math import inf
from typing import Final, Protocol

from pyetcd.base.event_loop_interface import EventLoop

GRANULARITY: Final = 0.01
"""The width of a bucket in seconds. A deadline may fire this much late."""


class TimerTarget(Protocol):
    """An object with a deadline, such as a connection. The timer wheel calls its ``tick`` method at the deadline."""

    wake_scheduled: float
    """The time at which the wheel will wake this target, or inf if no wakeup is scheduled."""

    def tick(self, now: float) -> None: ...


def _bucket(at: float) -> int:
    """Return the number of the first time bucket that begins after the time ``at``.

    Bucket n begins at the time ``n * GRANULARITY``.
    """
    return int(at / GRANULARITY) + 1


class TimerWheel:
    """Tracks the deadlines of many connections in coarse time buckets, using a single event loop timer."""

    def __init__(self, loop: EventLoop) -> None:
        self._loop = loop
        self._buckets: dict[int, dict[TimerTarget, None]] = {}
        self._order: list[int] = []
        self._cancel: Callable[[], None] = lambda: None
        self._armed = inf

    def schedule(self, target: TimerTarget, at: float) -> None:
        """Schedule a call to ``target.tick``, and cancel any call that was already scheduled for ``target``.

        ``at`` is the time of the call, on the event loop's clock. The time is rounded up to a multiple of GRANULARITY.
        """
        self.unschedule(target)
        target.wake_scheduled = at
        bucket = _bucket(at)
        targets = self._buckets.get(bucket)
        if targets is None:
            targets = self._buckets[bucket] = {}
            heapq.heappush(self._order, bucket)
            self._arm()
        targets[target] = None

    def unschedule(self, target: TimerTarget) -> None:
        """Cancel the wakeup of ``target`` and release the reference to it."""
        if target.wake_scheduled != inf:
            targets = self._buckets.get(_bucket(target.wake_scheduled))
            if targets is not None:
                targets.pop(target, None)
            target.wake_scheduled = inf

    def stop(self) -> None:
        self._cancel()
        self._buckets.clear()
        self._order.clear()
        self._armed = inf

    def _arm(self) -> None:
        """Set the event loop's timer to the earliest deadline in this timer wheel."""
        timestamp = self._order[0] * GRANULARITY if self._order else inf
        if timestamp >= self._armed:
            return
        self._cancel()
        self._armed = timestamp
        self._cancel = self._loop.later(max(0.0, timestamp - self._loop.now()), self._fire)

    def _fire(self) -> None:
        self._armed = inf
        now = self._loop.now()
        due: dict[TimerTarget, None] = {}
        while self._order and self._order[0] * GRANULARITY <= now:
            due |= self._buckets.pop(heapq.heappop(self._order))
        for target in due:
            target.wake_scheduled = inf
            target.tick(now)
        self._arm()
