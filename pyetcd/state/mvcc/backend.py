"""The backend interface: ten buckets of ordered keys and values, written in atomic batches.

The buckets have etcd's names (docs/protocol/files.md#buckets), so etcd's tools would recognize the contents of any
implementation. ``storage/rocks.py`` stores the data on disk, and ``memory.py`` stores it in memory.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import StrEnum
from typing import Protocol

Rows = tuple[Sequence[bytes], Sequence[bytes]]  # a column of keys, and one of their values


class Bucket(StrEnum):
    """etcd's buckets; the value is the name in the file."""

    KEY = "key"  # revision key (17 or 18 bytes) -> mvccpb.KeyValue
    META = "meta"
    LEASE = "lease"
    ALARM = "alarm"
    AUTH = "auth"
    AUTH_USERS = "authUsers"
    AUTH_ROLES = "authRoles"
    CLUSTER = "cluster"
    MEMBERS = "members"
    MEMBERS_REMOVED = "members_removed"


class EarlyBatch(Protocol):
    """Rows of the ``key`` bucket that are written before they become valid. See Backend.early_batch."""

    def put(self, bucket: Bucket, key: bytes, value: bytes) -> None:
        """Set one entry."""

    def put_all(self, bucket: Bucket, keys: Sequence[bytes], values: Sequence[bytes]) -> None:
        """Set each key to the corresponding value."""

    def get(self, bucket: Bucket, key: bytes) -> bytes | None:
        """Return a value that is in the batch or in the backend, None when there is none."""

    def write(self) -> bool:
        """Write the rows added since the last call.

        Return False if the disk is too busy and the call must be retried.
        """

    def join(self) -> None:
        """Make all rows valid as part of the next commit."""


class Backend(Protocol):
    """A set of ordered buckets.

    Writes are immediately visible to ``get`` and ``scan``, and ``commit`` turns them into one atomic batch. After a
    crash, the state reflects a prefix of the commits. Each implementation defines how long that prefix is.
    """

    def put(self, bucket: Bucket, key: bytes, value: bytes) -> None:
        """Set one entry."""

    def put_all(self, bucket: Bucket, keys: Sequence[bytes], values: Sequence[bytes]) -> None:
        """Set each key to the corresponding value."""

    def delete(self, bucket: Bucket, key: bytes, value: bytes | None = None) -> None:
        """Remove one entry. A missing key is ignored. Pass the entry's ``value`` if it is already known."""

    def get(self, bucket: Bucket, key: bytes) -> bytes | None:
        """Return the value of a key, None when there is none."""

    def scan(self, bucket: Bucket, start: bytes, end: bytes | None, limit: int = 0) -> list[tuple[bytes, bytes]]:
        """Return the entries of ``[start, end)`` in ascending byte order.

        If ``end`` is None, the scan continues to the end of the bucket. A ``limit`` of 0 means no limit.
        """

    def columns(self, bucket: Bucket, size: int) -> tuple[int, Iterator[Rows]]:
        """Read an entire bucket in ascending order, as key and value columns of up to ``size`` rows.

        The first result is the number of internal prefix bytes to skip in each key. Stripping them here would copy
        every key. The backend must not be written during the iteration.
        """

    def commit(self) -> None:
        """Make everything written since the last commit one atomic batch."""

    def early_batch(self, start: bytes) -> EarlyBatch:
        """Begin a batch that is too large for one write. It holds new revisions from the unused key ``start`` on.

        Until ``join``, backend reads do not see these rows, even after other commits, and a crash discards all of them.
        """


def scan_columns(backend: Backend, bucket: Bucket, size: int) -> Iterator[Rows]:
    """Yield a bucket as ``columns`` does, read by means of ``scan``; no byte is to be skipped."""
    rows = backend.scan(bucket, b"", None, size)
    while rows:
        keys, values = zip(*rows, strict=True)
        yield keys, values
        rows = backend.scan(bucket, keys[-1] + b"\0", None, size)
