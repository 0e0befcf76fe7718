"""A simulated database, which combines commits as the RocksDB backend does, and whose reads and flushes can fail."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from pyetcd.errors import DamagedState, DiskFailure
from pyetcd.member.applier import CONSISTENT_INDEX
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.memory_backend import MemoryBackend

READ_ERROR = "simulated read error"


class Database(MemoryBackend):
    """The database of one node. ``read_fails`` decides for each read of a revision whether that read fails."""

    def __init__(self, combined_commits: int) -> None:
        super().__init__(crashable=True)
        self._combined_commits = combined_commits
        self._commits = 0
        self.heal()

    def heal(self) -> None:
        self.read_fails: Callable[[], bool] = bool
        self.flush_fails = False
        self.stalls = False

    def is_stalled(self) -> bool:
        return self.stalls

    @contextmanager
    def without_read_errors(self) -> Iterator[None]:
        read_fails, self.read_fails = self.read_fails, bool
        try:
            yield
        finally:
            self.read_fails = read_fails

    def get(self, bucket: Bucket, key: bytes) -> bytes | None:
        if bucket is Bucket.KEY and self.read_fails():
            raise DamagedState(READ_ERROR)
        return self._tables[bucket].values.get(key)

    def scan(self, bucket: Bucket, start: bytes, end: bytes | None, limit: int = 0) -> list[tuple[bytes, bytes]]:
        if bucket is Bucket.KEY and self.read_fails():
            raise DamagedState(READ_ERROR)
        return super().scan(bucket, start, end, limit)

    def rows(self, bucket: Bucket) -> dict[bytes, bytes]:
        return dict(self._tables[bucket].values)

    def flushed_index(self) -> int:
        """Return the applied index that remains if a crash loses all unflushed commits."""
        undone = (old for batch in (*self._unflushed, self._open) for _, key, old in batch if key == CONSISTENT_INDEX)
        return int.from_bytes(next(undone, self.get(Bucket.META, CONSISTENT_INDEX)) or b"")

    def commit_eventually(self) -> None:
        self._commits += 1
        if self._commits % self._combined_commits == 0:
            self.commit()

    def flush(self) -> None:
        """Make the earlier commits durable. As in RocksDB, a crash still loses the uncommitted writes."""
        if self.flush_fails:
            raise DiskFailure("simulated flush error")
        self._unflushed.clear()
