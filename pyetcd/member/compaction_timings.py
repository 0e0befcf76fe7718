"""Measures compactions for etcd's metrics and for its compaction log message."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.base.latency_histogram import Histogram, exponential_buckets
from pyetcd.member.compactor import Compactor
from pyetcd.state.mvcc.compaction import Compaction

Finished = Callable[[Compaction, float], object]
"""Receives a finished compaction and the seconds since it was requested."""


class CompactionTimings:
    """Passes compactions to a Compactor, and measures how long each compaction takes.

    Attributes:
        index_pauses: A histogram of how long each update of the in-memory index blocked the event loop, in
            milliseconds.
        pauses: A histogram of how long each deletion from the backend blocked the event loop, in milliseconds.
        totals: A histogram of the milliseconds from queuing a compaction to finishing it.
        keys: The number of backend entries removed.
        last: The Unix time at which the last compaction ended, or 0 before the first compaction.
    """

    def __init__(
        self, queue: Compactor, now: Callable[[], float], unix_time: Callable[[], float], finished: Finished
    ) -> None:
        self.index_pauses = Histogram(exponential_buckets(0.5, 14))
        self.pauses = Histogram(exponential_buckets(1, 13))
        self.totals = Histogram(exponential_buckets(100, 14))
        self.keys = 0
        self.last = 0.0
        self._queue = queue
        self._now = now
        self._unix_time = unix_time
        self._finished = finished

    def add(self, compaction: Compaction) -> None:
        self._queue.add(_Timed(compaction, self))

    def step(self, compaction: Compaction, batch_limit: int, queued_at: float) -> bool:
        """Run the next batch of a compaction, and record its duration. Return True if the compaction is now complete.

        The total duration of the compaction is measured from ``queued_at``.
        """
        pauses = self.pauses if compaction.in_backend else self.index_pauses
        start_time = self._now()
        done = compaction.step(batch_limit)
        ended = self._now()
        pauses.add((ended - start_time) * 1000)
        if done:
            self.totals.add((ended - queued_at) * 1000)
            self.keys += compaction.deleted
            self.last = self._unix_time()
            self._finished(compaction, ended - queued_at)
        return done

    def now(self) -> float:
        return self._now()


class _Timed:
    """A wrapper around a running compaction that measures the duration of each step."""

    __slots__ = ("_compaction", "_queued_at", "_timings")

    def __init__(self, compaction: Compaction, timings: CompactionTimings) -> None:
        self._compaction = compaction
        self._timings = timings
        self._queued_at = timings.now()

    @property
    def in_backend(self) -> bool:
        return self._compaction.in_backend

    def step(self, batch_limit: int) -> bool:
        return self._timings.step(self._compaction, batch_limit, self._queued_at)
