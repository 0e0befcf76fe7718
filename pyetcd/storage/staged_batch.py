"""Writes revisions to RocksDB in parts, ahead of the commit that makes them valid.

A marker row contains the key of the first such revision. The marker is written with the first part and deleted with the
last part. If startup finds the marker, it removes the revisions, and the log entry that produced them is applied again
from the WAL.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage.bbolt_size import share, shares


class RocksEarlyBatch:
    """A large batch of revisions that is written to RocksDB in parts before its commit (an mvcc.backend.EarlyBatch).

    Rows that cannot be written early are kept in memory. The final commit either writes them or reports the error.

    Args:
        prefix: The key prefix of the revision bucket.
        get: Reads a value from the backend.
        write: Writes some rows, or returns False if the write must be retried later.
        join: Receives the remaining rows, and the batch's total size for the estimate of the database size.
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
