"""Writes a large batch of revisions to RocksDB in several parts, before the batch is committed.

The revisions are valid only after the commit. Until then, a marker row in RocksDB contains the key of the first
uncommitted revision. The write of the first part also creates the marker, and the commit of the last part also deletes
the marker.

If the server finds the marker at startup, the server removes the uncommitted revisions. The log entry that produced
those revisions is then applied again from the WAL.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage.bbolt_size_estimate import share, shares


class RocksEarlyBatch:
    """A large batch of revisions that is written to RocksDB in parts before its commit.

    This class implements ``mvcc.backend.EarlyBatch``. If writing a part fails, the unwritten rows stay in memory. The
    final commit then writes those rows, and reports an error if that write also fails.

    Args:
        prefix: The key prefix of the revision bucket.
        get: A function that reads a value from the backend.
        write: A function that writes rows to RocksDB. It returns False if the write must be retried later.
        join: A function that adds the unwritten rows to the final commit. It also receives the total size of the batch,
            which is used to estimate the database size.
    """

    def __init__(
        self,
        prefix: bytes,
        get: Callable[[Bucket, bytes], bytes | None],
        write: Callable[[dict[bytes, bytes]], bool],
        join: Callable[[dict[bytes, bytes], int], None],
    ) -> None:
        self._prefix = prefix
        self._get = get
        self._write = write
        self._join = join
        self._rows: dict[bytes, bytes] = {}
        self._size = 0
        self._failed = False

    def put(self, bucket: Bucket, key: bytes, value: bytes) -> None:
        assert bucket is Bucket.KEY
        self._size += share(len(key) + len(value))
        self._rows[self._prefix + key] = value

    def put_all(self, bucket: Bucket, keys: Sequence[bytes], values: Sequence[bytes]) -> None:
        assert bucket is Bucket.KEY
        self._size += shares(keys, values)
        prefix = self._prefix
        self._rows.update(zip([prefix + key for key in keys], values, strict=True))

    def get(self, bucket: Bucket, key: bytes) -> bytes | None:
        found = self._rows.get(self._prefix + key) if bucket is Bucket.KEY else None
        return self._get(bucket, key) if found is None else found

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

    def join(self) -> None:
        self._join(self._rows, self._size)
