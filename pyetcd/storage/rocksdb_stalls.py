"""Detects that the disk does not keep up with RocksDB, before a write blocks.

rocksdict holds the GIL during a write, so a write that RocksDB stalls would also stop heartbeats and lease renewals.
"""

from __future__ import annotations

from time import perf_counter
from typing import Final

from pyetcd.base.installation import HAS_ROCKSDB
from pyetcd.base.latency_histogram import Histogram

if HAS_ROCKSDB:
    from rocksdict import Rdict

_MAX_PENDING_FLUSHES: Final = 2  # memtables being flushed; with one more, a write would block the event loop
_USABLE_BYTES: Final = 8 << 20  # of the last memtable; the rest is for the commits that cannot wait
_SLOW_SECONDS: Final = 1.0  # a healthy disk finishes a flush sooner
_SAMPLE_SECONDS: Final = 0.1  # etcd's commit interval


def writes_must_wait(db: Rdict, past_errors: int = 0) -> bool:
    """Return whether further large writes could block. After a background error, writes fail and do not block.

    ``past_errors`` is the number of background errors from which RocksDB has recovered.
    """
    number = db.property_int_value
    is_behind = number("rocksdb.actual-delayed-write-rate") or number("rocksdb.is-write-stopped")
    if (number("rocksdb.num-immutable-mem-table") or 0) >= _MAX_PENDING_FLUSHES:
        is_behind = is_behind or (number("rocksdb.cur-size-active-mem-table") or 0) > _USABLE_BYTES
    return bool(is_behind) and background_errors(db) <= past_errors


def background_errors(db: Rdict) -> int:
    """Return how many flushes and compactions have failed since the database was opened."""
    return db.property_int_value("rocksdb.background-errors") or 0


class CommitTimer:
    """Records commit durations so that they show a slow disk, as etcd's do.

    etcd syncs every commit. A RocksDB commit only copies memory, so the time that a slow flush has taken so far counts
    as the duration of each commit that overlaps with that flush.
    """

    def __init__(self) -> None:
        self.timings = Histogram()
        self._flushes: list[float] = []  # the start time of each running flush
        self._committed_at = self._sampled_at = 0.0

    def begin_flush(self) -> float:
        """Record the start of a flush on any thread, and return the argument for ``end_flush``."""
        started = perf_counter()
        self._flushes.append(started)
        return started

    def end_flush(self, started: float) -> None:
        self._flushes.remove(started)
        if (seconds := perf_counter() - started) > _SLOW_SECONDS:
            self.timings.add(seconds)

    def committed(self, started: float) -> None:
        self._committed_at = self._sampled_at = now = perf_counter()
        for flush_started in self._flushes[:1]:
            if now - flush_started > _SLOW_SECONDS:
                started = min(started, flush_started)
        self.timings.add(now - started)

    def still_stalled(self) -> None:
        """Record how long the next commit has waited, at most once per commit interval."""
        now = perf_counter()
        if now - self._sampled_at >= _SAMPLE_SECONDS:
            self._sampled_at = now
            self.timings.add(now - self._committed_at)
