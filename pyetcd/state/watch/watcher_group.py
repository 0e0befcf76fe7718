"""Finds the watchers of a key.

Single-key watchers are in a dict. For range watchers, the keyspace is split into segments at the start and the end of
every watched range, so that all keys in a segment have the same watchers. For example, watches on [a, d) and [c, f)
create the segments [a, c), [c, d) and [d, f). A lookup finds the key's segment with a binary search.

The watched ranges that cover a segment are computed on first use and then cached. The cache entry is invalidated when a
watched range that covers the segment is added or removed.

A lookup in an interval tree that is written in Python would take several microseconds per changed key. A binary search
over thousands of segment boundaries takes 0.25 µs.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from typing import Final

from pyetcd.state.watch.watcher import Watcher

Members = dict[Watcher, None]
"""An insertion-ordered set."""

CACHED_LIMIT: Final = 1 << 20
"""The maximum total length of the cached results.

The cache is cleared when it exceeds this limit, which takes thousands of nested ranges.
"""


class _Interval:
    """The watchers of one key range [start, end). The range has no upper bound if ``end`` is None."""

    __slots__ = ("end", "members", "start")

    def __init__(self, start: bytes, end: bytes | None) -> None:
        self.start = start
        self.end = end
        self.members: Members = {}


_IntervalSet = dict[_Interval, None]


class Intervals:
    """An index of watched key ranges.

    The start and the end of every watched range divide the keyspace into segments [bounds[i], bounds[i + 1]). For each
    segment, the index caches which watched ranges cover the segment.
    """

    __slots__ = ("_answers", "_by_end", "_by_start", "_cached", "_intervals", "bounds")

    def __init__(self) -> None:
        self.bounds: list[bytes] = []
        self._answers: list[tuple[_Interval, ...] | None] = []
        self._cached = 0
        self._intervals: dict[tuple[bytes, bytes | None], _Interval] = {}
        self._by_start: dict[bytes, _IntervalSet] = {}
        self._by_end: dict[bytes, _IntervalSet] = {}

    def add(self, watcher: Watcher) -> None:
        key_range = (watcher.key, watcher.end or None)
        interval = self._intervals.get(key_range)
        if interval is None:
            interval = self._intervals[key_range] = _Interval(*key_range)
            self._insert(interval)
        interval.members[watcher] = None

    def remove(self, watcher: Watcher) -> None:
        key_range = (watcher.key, watcher.end or None)
        interval = self._intervals[key_range]
        del interval.members[watcher]
        if not interval.members:
            del self._intervals[key_range]
            self._delete(interval)

    def covering(self, key: bytes) -> tuple[_Interval, ...]:
        """Return the intervals that ``key`` lies in."""
        at = bisect_right(self.bounds, key) - 1
        if at < 0:
            return ()
        answer = self._answers[at]
        return self._answer(at) if answer is None else answer

    def all(self) -> Iterable[_Interval]:
        return self._intervals.values()

    # -- cutting ----------------------------------------------------------------------------------------------

    def _insert(self, interval: _Interval) -> None:
        self._cut(interval.start)
        self._by_start.setdefault(interval.start, {})[interval] = None
        if interval.end is not None:
            self._cut(interval.end)
            self._by_end.setdefault(interval.end, {})[interval] = None
        self._forget(interval)

    def _delete(self, interval: _Interval) -> None:
        self._forget(interval)
        self._unregister(self._by_start, interval.start, interval)
        if interval.end is not None:
            self._unregister(self._by_end, interval.end, interval)
        self._join(interval.start)
        if interval.end is not None:
            self._join(interval.end)

    @staticmethod
    def _unregister(table: dict[bytes, _IntervalSet], bound: bytes, interval: _Interval) -> None:
        del table[bound][interval]
        if not table[bound]:
            del table[bound]

    def _cut(self, bound: bytes) -> None:
        """Add a segment boundary at the key ``bound``, unless that boundary already exists."""
        bounds = self.bounds
        at = bisect_left(bounds, bound)
        if at < len(bounds) and bounds[at] == bound:
            return
        # The new bound splits a segment in two. The same watched ranges cover both halves, so the cached result is
        # reused.
        answer = self._answers[at - 1] if at else ()
        bounds.insert(at, bound)
        self._answers.insert(at, answer)
        self._cached += len(answer or ())

    def _join(self, bound: bytes) -> None:
        """Remove the segment boundary ``bound`` if no watched range starts or ends at it."""
        if bound not in self._by_start and bound not in self._by_end:
            at = bisect_left(self.bounds, bound)
            del self.bounds[at]
            self._cached -= len(self._answers.pop(at) or ())

    def _forget(self, interval: _Interval) -> None:
        """Discard the cached lookup results for all keys in ``interval``."""
        first = bisect_left(self.bounds, interval.start)
        last = len(self.bounds) if interval.end is None else bisect_left(self.bounds, interval.end)
        answers = self._answers
        self._cached -= sum(len(answer) for answer in answers[first:last] if answer)
        answers[first:last] = [None] * (last - first)

    # -- lookup -----------------------------------------------------------------------------------------------

    def _answer(self, at: int) -> tuple[_Interval, ...]:
        """Return the watched ranges that cover segment number ``at``, and cache the result."""
        # Start from the nearest cached result to the left, and move right. At each bound, remove the ranges that end
        # there and add the ranges that start there.
        known = at
        while known >= 0 and self._answers[known] is None:
            known -= 1
        open_here = dict.fromkeys(self._answers[known] or ()) if known >= 0 else {}
        for i in range(known + 1, at + 1):
            bound = self.bounds[i]
            for ended in self._by_end.get(bound, ()):
                open_here.pop(ended, None)
            open_here.update(self._by_start.get(bound, {}))
        answer = tuple(open_here)
        if self._cached + len(answer) > CACHED_LIMIT:
            self._answers = [None] * len(self._answers)
            self._cached = 0
        self._answers[at] = answer
        self._cached += len(answer)
        return answer

    def check(self) -> None:
        assert self.bounds == sorted({b for key_range in self._intervals for b in key_range if b is not None})
        assert self._cached == sum(len(answer) for answer in self._answers if answer)
        for bound, answer in zip(self.bounds, self._answers, strict=True):
            inside = {i for i in self._intervals.values() if i.start <= bound and (i.end is None or bound < i.end)}
            assert answer is None or (set(answer) == inside and len(answer) == len(inside))
        assert all(interval.members for interval in self._intervals.values())


class WatcherGroup:
    """A set of watchers that can be searched by key."""

    __slots__ = ("_size", "intervals", "keys")

    def __init__(self) -> None:
        self.keys: dict[bytes, Members] = {}
        self.intervals = Intervals()
        self._size = 0

    def add(self, watcher: Watcher) -> None:
        self._size += 1
        if watcher.end is not None:
            self.intervals.add(watcher)
            return
        members = self.keys.get(watcher.key)
        if members is None:
            members = self.keys[watcher.key] = {}
        members[watcher] = None

    def remove(self, watcher: Watcher) -> None:
        """Remove a watcher. Raises KeyError if the watcher is not in the group."""
        if watcher.end is not None:
            self.intervals.remove(watcher)
        else:
            members = self.keys[watcher.key]
            del members[watcher]
            if not members:
                del self.keys[watcher.key]
        self._size -= 1

    def watching(self, key: bytes) -> list[Members]:
        """Return the sets of watchers whose key or range matches ``key``. Each watcher is in at most one set."""
        exact = self.keys.get(key)
        sets = [] if exact is None else [exact]
        if self.intervals.bounds:
            sets += [interval.members for interval in self.intervals.covering(key)]
        return sets

    def __len__(self) -> int:
        return self._size

    def __iter__(self) -> Iterator[Watcher]:
        for members in self.keys.values():
            yield from members
        for interval in self.intervals.all():
            yield from interval.members

    def check(self) -> None:
        self.intervals.check()
        assert all(self.keys.values())
        assert self._size == sum(1 for _ in self)
