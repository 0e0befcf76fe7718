"""Writes a large batch of MVCC revisions to RocksDB in several parts, while keeping the batch atomic.

The parts must not take effect until the whole batch is committed. The first write therefore also stores a marker row,
which holds the RocksDB key at which the batch begins. The commit writes the last part and deletes the marker.

If the marker exists at startup, the server stopped before the commit. The server then deletes all revisions from the
marked key on. No data is lost, because replaying the Raft log writes the batch again.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage.bbolt_size_estimate import leaf_bytes, total_leaf_bytes


class RocksStagedBatch:
    """Writes a large batch of revisions to RocksDB in parts, ahead of the backend commit that makes the batch visible.

    This class implements ``mvcc.backend.StagedBatch``. If writing a part fails, no error is raised, and the unwritten
    rows stay in memory. The backend's commit writes those rows, and raises an error if it also fails.

    Args:
        prefix: The prefix of the RocksDB keys under which revisions are stored.
        get: A function that reads a value from the database.
        write: A function that writes rows to RocksDB. It returns False if the write must be retried later.
        publish: A function ``publish(rows, size)`` that adds the batch to the backend's next commit. ``rows`` holds the
            unwritten rows. ``size`` is the number of bytes that the whole batch adds to the estimated database size.
    """

    def __init__(
        self,
        prefix: bytes,
        get: Callable[[Bucket, bytes], bytes | None],
        write: Callable[[dict[bytes, bytes]], bool],
        publish: Callable[[dict[bytes, bytes], int], None],
    ) -> None:
        self._prefix = prefix
        self._get = get
        self._write = write
        self._publish = publish
        self._rows: dict[bytes, bytes] = {}
        self._size = 0
        self._failed = False

    def put(self, bucket: Bucket, key: bytes, value: bytes) -> None:
        assert bucket is Bucket.KEY
        self._size += leaf_bytes(len(key) + len(value))
        self._rows[self._prefix + key] = value

    def put_all(self, bucket: Bucket, keys: Sequence[bytes], values: Sequence[bytes]) -> None:
        assert bucket is Bucket.KEY
        self._size += total_leaf_bytes(keys, values)
        prefix = self._prefix
        self._rows.update(zip([prefix + key for key in keys], values, strict=True))

    def get(self, bucket: Bucket, key: bytes) -> bytes | None:
        found = self._rows.get(self._prefix + key) if bucket is Bucket.KEY else None
        return self._get(bucket, key) if found is None else found

    def get_all(self, bucket: Bucket, keys: Sequence[bytes]) -> list[bytes | None]:
        return [self.get(bucket, key) for key in keys]

    def write(self) -> bool:
        if self._failed or not self._rows:
            return True
        try:
            written = self._write(self._rows)
        except Exception:
            self._failed = True
            return True
        if written:
            self._rows = {}
        return written

    def publish(self) -> None:
        self._publish(self._rows, self._size)
