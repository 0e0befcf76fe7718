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

WatcherSet = dict[Watcher, None]
"""An insertion-ordered set."""

CACHED_LIMIT: Final = 1 << 20
"""The maximum total length of the cached results.

The cache is cleared when it exceeds this limit, which takes thousands of nested ranges.
"""


class _Interval:
    """The watchers of one key range [start, end). The range has no upper bound if ``end`` is None."""

    __slots__ = ("end", "start", "watchers")

    def __init__(self, start: bytes, end: bytes | None) -> None:
        self.start = start
        self.end = end
        self.watchers: WatcherSet = {}


_IntervalSet = dict[_Interval, None]


class IntervalIndex:
    """An index for finding the watched key ranges that contain a given key.

    The index splits the keyspace into segments wherever a watched range starts or ends. Segment i is
    ``[bounds[i], bounds[i + 1])``. For each segment, the index caches which watched ranges cover the segment.
    """

    __slots__ = ("_by_end", "_by_start", "_cache", "_cache_size", "_intervals", "bounds")

    def __init__(self) -> None:
        self.bounds: list[bytes] = []
        self._cache: list[tuple[_Interval, ...] | None] = []
        self._cache_size = 0
        self._intervals: dict[tuple[bytes, bytes | None], _Interval] = {}
        self._by_start: dict[bytes, _IntervalSet] = {}
        self._by_end: dict[bytes, _IntervalSet] = {}

    def add(self, watcher: Watcher) -> None:
        key_range = (watcher.key, watcher.end or None)
        interval = self._intervals.get(key_range)
        if interval is None:
            interval = self._intervals[key_range] = _Interval(*key_range)
            self._insert(interval)
        interval.watchers[watcher] = None

    def remove(self, watcher: Watcher) -> None:
        key_range = (watcher.key, watcher.end or None)
        interval = self._intervals[key_range]
        del interval.watchers[watcher]
        if not interval.watchers:
            del self._intervals[key_range]
            self._delete(interval)

    def covering(self, key: bytes) -> tuple[_Interval, ...]:
        """Return the intervals that ``key`` lies in."""
        at = bisect_right(self.bounds, key) - 1
        if at < 0:
            return ()
        covering = self._cache[at]
        return self._compute_covering(at) if covering is None else covering

    def all(self) -> Iterable[_Interval]:
        return self._intervals.values()

    # -- cutting ----------------------------------------------------------------------------------------------

    def _insert(self, interval: _Interval) -> None:
        self._add_bound(interval.start)
        self._by_start.setdefault(interval.start, {})[interval] = None
        if interval.end is not None:
            self._add_bound(interval.end)
            self._by_end.setdefault(interval.end, {})[interval] = None
        self._invalidate(interval)

    def _delete(self, interval: _Interval) -> None:
        self._invalidate(interval)
        self._unregister(self._by_start, interval.start, interval)
        if interval.end is not None:
            self._unregister(self._by_end, interval.end, interval)
        self._remove_unused_bound(interval.start)
        if interval.end is not None:
            self._remove_unused_bound(interval.end)

    @staticmethod
    def _unregister(table: dict[bytes, _IntervalSet], bound: bytes, interval: _Interval) -> None:
        del table[bound][interval]
        if not table[bound]:
            del table[bound]

    def _add_bound(self, bound: bytes) -> None:
        """Add ``bound`` to the sorted list of range boundaries, unless it is already in the list.

        ``bound`` is a key at which a watched range starts or ends.
        """
        bounds = self.bounds
        at = bisect_left(bounds, bound)
        if at < len(bounds) and bounds[at] == bound:
            return
        # The new bound splits a segment in two. The same watched ranges cover both halves, so the cached result is
        # reused.
        covering = self._cache[at - 1] if at else ()
        bounds.insert(at, bound)
        self._cache.insert(at, covering)
        self._cache_size += len(covering or ())

    def _remove_unused_bound(self, bound: bytes) -> None:
        """Remove ``bound`` from the index's list of range boundaries, unless a watched range starts or ends there."""
        if bound not in self._by_start and bound not in self._by_end:
            at = bisect_left(self.bounds, bound)
            del self.bounds[at]
            self._cache_size -= len(self._cache.pop(at) or ())

    def _invalidate(self, interval: _Interval) -> None:
        """Discard the cached lookup results for all keys in ``interval``."""
        first = bisect_left(self.bounds, interval.start)
        last = len(self.bounds) if interval.end is None else bisect_left(self.bounds, interval.end)
        cache = self._cache
        self._cache_size -= sum(len(covering) for covering in cache[first:last] if covering)
        cache[first:last] = [None] * (last - first)

    # -- lookup -----------------------------------------------------------------------------------------------

    def _compute_covering(self, at: int) -> tuple[_Interval, ...]:
        """Return and cache the watched ranges that cover the keys from ``self.bounds[at]`` up to the next bound."""
        # Start from the nearest cached result to the left, and move right. At each bound, remove the ranges that end
        # there and add the ranges that start there.
        known = at
        while known >= 0 and self._cache[known] is None:
            known -= 1
        open_here = dict.fromkeys(self._cache[known] or ()) if known >= 0 else {}
        for i in range(known + 1, at + 1):
            bound = self.bounds[i]
            for ended in self._by_end.get(bound, ()):
                open_here.pop(ended, None)
            open_here.update(self._by_start.get(bound, {}))
        covering = tuple(open_here)
        if self._cache_size + len(covering) > CACHED_LIMIT:
            self._cache = [None] * len(self._cache)
            self._cache_size = 0
        self._cache[at] = covering
        self._cache_size += len(covering)
        return covering

    def check(self) -> None:
        assert self.bounds == sorted({b for key_range in self._intervals for b in key_range if b is not None})
        assert self._cache_size == sum(len(covering) for covering in self._cache if covering)
        for bound, covering in zip(self.bounds, self._cache, strict=True):
            inside = {i for i in self._intervals.values() if i.start <= bound and (i.end is None or bound < i.end)}
            assert covering is None or (set(covering) == inside and len(covering) == len(inside))
        assert all(interval.watchers for interval in self._intervals.values())


class WatcherGroup:
    """A set of watchers, indexed by the keys that they watch."""

    __slots__ = ("_size", "intervals", "keys")

    def __init__(self) -> None:
        self.keys: dict[bytes, WatcherSet] = {}
        self.intervals = IntervalIndex()
        self._size = 0

    def add(self, watcher: Watcher) -> None:
        self._size += 1
        if watcher.end is not None:
            self.intervals.add(watcher)
            return
        watchers = self.keys.get(watcher.key)
        if watchers is None:
            watchers = self.keys[watcher.key] = {}
        watchers[watcher] = None

    def remove(self, watcher: Watcher) -> None:
        """Remove a watcher. Raises KeyError if the watcher is not in the group."""
        if watcher.end is not None:
            self.intervals.remove(watcher)
        else:
            watchers = self.keys[watcher.key]
            del watchers[watcher]
            if not watchers:
                del self.keys[watcher.key]
        self._size -= 1

    def watchers_of(self, key: bytes) -> list[WatcherSet]:
        """Return the sets of watchers whose key or range matches ``key``. Each watcher is in at most one set."""
        exact = self.keys.get(key)
        sets = [] if exact is None else [exact]
        if self.intervals.bounds:
            sets += [interval.watchers for interval in self.intervals.covering(key)]
        return sets

    def select(self, keys: list[bytes]) -> list[int]:
        """Return the list indexes of the ``keys`` that have a watcher."""
        exact, intervals = self.keys, self.intervals
        if not intervals.bounds:
            return [i for i, key in enumerate(keys) if key in exact]
        if keys and (lowest := intervals.covering(min(keys))):
            end = lowest[0].end
            if end is None or max(keys) < end:
                return list(range(len(keys)))
        return [i for i, key in enumerate(keys) if key in exact or intervals.covering(key)]

    def __len__(self) -> int:
        return self._size

    def __iter__(self) -> Iterator[Watcher]:
        for watchers in self.keys.values():
            yield from watchers
        for interval in self.intervals.all():
            yield from interval.watchers

    def check(self) -> None:
        self.intervals.check()
        assert all(self.keys.values())
        assert self._size == sum(1 for _ in self)
