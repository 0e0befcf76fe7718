"""Duration histograms with the same buckets as etcd's metrics.

The histograms hold plain counters, which /metrics exports.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from functools import cache
from typing import Final


@cache
def exponential_buckets(first: float, count: int) -> tuple[float, ...]:
    """Return ``count`` bucket bounds, each twice as large as the previous bound."""
    return tuple(first * 2.0**n for n in range(count))


#: Upper bounds in seconds: 1 ms, doubled thirteen times (etcd_disk_wal_fsync_duration_seconds and its siblings).
BOUNDS: Final = exponential_buckets(0.001, 14)


class Histogram:
    """A histogram with fixed bucket bounds.

    ``counts[i]`` is the number of values in the bucket whose upper bound is ``bounds[i]``. The last item of ``counts``
    is the number of values above the highest bound.
    """

    __slots__ = ("bounds", "counts", "total")

    def __init__(self, bounds: Sequence[float] = BOUNDS) -> None:
        self.bounds = bounds
        self.counts = [0] * (len(bounds) + 1)
        self.total = 0.0

    def add(self, value: float, times: int = 1) -> None:
        """Record ``value`` in the histogram. ``times`` is the number of occurrences."""
        # Almost all values fall in the first bucket. Skipping the search for them takes a third of the instructions.
        at = 0 if value <= self.bounds[0] else bisect_left(self.bounds, value)
        self.counts[at] += times
        self.total += value * times

    @property
    def count(self) -> int:
        """The total number of recorded values."""
        return sum(self.counts)
