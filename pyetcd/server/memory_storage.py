"""In-memory storage for a member. The log and the state are lost when the member stops."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

from pyetcd.base.latency_histogram import Histogram
from pyetcd.consensus.raft.ready import Ready
from pyetcd.consensus.raft.wal_records import ConfState
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.storage.bbolt_size_estimate import COUNTED_BUCKETS, SizeEstimate, leaf_bytes
from pyetcd.storage.worker_thread import DoneCallback, Job

Rows = list[tuple[bytes, bytes]]


class MemoryStorage:
    """A Storage without files or threads. Background jobs run in a later event loop iteration."""

    def __init__(self, soon: Callable[..., object]) -> None:
        self.wal = MemoryWal()
        self.backend = MemoryState()
        self.background = EventLoopWorker(soon)
        self.checkpoints = NoCheckpoints()

    def close(self) -> None:
        """Do nothing, because no file is open."""


class MemoryWal:
    """A WAL that discards every entry, because an in-memory member never restarts and so never reads its WAL."""

    def __init__(self) -> None:
        self.bytes_written = 0
        self.sync_timings = Histogram()

    def save(self, ready: Ready, done: DoneCallback) -> bool:
        self.bytes_written += sum(len(entry.data) for entry in ready.entries)
        return True


class MemoryState(MemoryBackend):
    """An in-memory backend.

    Its reported size is an estimate of etcd's database file size for the same data.
    """

    def __init__(self) -> None:
        super().__init__()
        self.commit_timings = Histogram()
        self._account = SizeEstimate()

    def put(self, bucket: Bucket, key: bytes, value: bytes) -> None:
        self._discount(bucket, key)
        super().put(bucket, key, value)
        if bucket in COUNTED_BUCKETS:
            self._account.bytes += leaf_bytes(len(key) + len(value))

    def delete(self, bucket: Bucket, key: bytes) -> None:
        self._discount(bucket, key)
        super().delete(bucket, key)

    def commit(self) -> None:
        super().commit()
        self._account.grow()

    def size(self) -> int:
        """Estimate how many bytes the in-memory data would occupy in a database file."""
        return self._account.high_water

    def size_in_use(self) -> int:
        """Estimate how many bytes of its database file etcd would use for the same data."""
        return self._account.in_use

    def damage(self) -> None:
        return None

    def repeat_failed_read(self) -> None:
        """Do nothing, because no read fails."""

    def is_short_of_space(self) -> bool:
        return False

    def compact_files(self) -> None:
        """Simulate a defragmentation by removing the free pages from the reported database size."""
        self._account.shrink()

    def snapshot(self) -> MemorySnapshot:
        """Return a copy of all buckets."""
        return MemorySnapshot({bucket: self.scan(bucket, b"", None) for bucket in Bucket})

    def _discount(self, bucket: Bucket, key: bytes) -> None:
        before = self.get(bucket, key)
        if before is not None and bucket in COUNTED_BUCKETS:
            self._account.bytes -= leaf_bytes(len(key) + len(before))


class MemorySnapshot:
    """A point-in-time copy of the database buckets."""

    def __init__(self, buckets: dict[Bucket, Rows]) -> None:
        self._buckets = buckets

    def rows(self, bucket: str) -> Iterator[tuple[bytes, bytes]]:
        """Return all rows of a bucket in ascending order."""
        return iter(self._buckets[Bucket(bucket)])


class NoCheckpoints:
    """A replacement for the Checkpointer that does nothing, for in-memory members.

    The real Checkpointer flushes the database so that old WAL segments can be removed. An in-memory member has no WAL
    to shorten and no database to flush.
    """

    def __init__(self) -> None:
        self.encoding_timings = Histogram()
        self.saving_timings = Histogram()

    def applied(self, index: int, term: int, members: Callable[[], ConfState]) -> None:
        """Do nothing, because there is nothing to flush."""


class EventLoopWorker:
    """A Worker that schedules each job on the event loop instead of running the job on a thread."""

    def __init__(self, soon: Callable[..., object]) -> None:
        self._soon = soon

    def submit(self, job: Job, on_done: DoneCallback) -> None:
        self._soon(partial(self._run, job, on_done))

    def close(self) -> None:
        """Do nothing. Jobs that have been submitted still run."""

    def _run(self, job: Job, done: DoneCallback) -> None:
        try:
            job()
        except Exception as error:
            done(error)
        else:
            done(None)
