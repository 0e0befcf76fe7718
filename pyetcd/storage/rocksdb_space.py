"""Checks that a defragmentation fits on the disk, before it writes anything.

A rewrite that fills the disk can make a WAL write fail, and RocksDB then refuses even a rewrite that fits. The flush
that precedes the rewrite can start RocksDB's own compaction, so one check must cover both.
"""

from __future__ import annotations

import os
from typing import Final

from pyetcd.base.installation import HAS_ROCKSDB
from pyetcd.storage.directory_handle import resolve_fd_paths
from pyetcd.storage.rocksdb_reader import RocksReader

if HAS_ROCKSDB:
    from rocksdict import Rdict

_DELETION_BYTES: Final = 40  # the size of a deletion marker in a table
_TABLE_OVERHEAD: Final = 64 << 10
_REWRITTEN_AT_ONCE: Final = 2 << 30  # RocksDB rewrites a larger database in parts


class DefragmentationFailed(Exception):
    """The table files were not rewritten. As in etcd, the client gets this text with the code Unknown."""


def most_space_needed(db: Rdict) -> int:
    """Return how many bytes a defragmentation needs if no row has been deleted."""
    unflushed = _number(db, "cur-size-all-mem-tables")
    return unflushed + min(unflushed + _number(db, "total-sst-files-size"), _REWRITTEN_AT_ONCE)


def measure_space_needed(db: Rdict, tables: RocksReader, first_unflushed: bytes) -> int:
    """Read every row, and return how many bytes a defragmentation needs.

    All rows before the key ``first_unflushed`` must already be in table files.
    """
    flushed = _number(db, "cur-size-all-mem-tables")
    if not (_number(db, "num-snapshots") or _number(db, "num-immutable-mem-table")):
        # The flush omits deleted values, because no snapshot needs them.
        markers = _DELETION_BYTES * _number(db, "num-entries-active-mem-table")
        flushed = min(flushed, tables.measure(first_unflushed) + markers + _TABLE_OVERHEAD)
    return flushed + min(tables.measure(), _REWRITTEN_AT_ONCE)


def has_space(path: str, size: int) -> bool:
    disk = os.statvfs(path)
    return not disk.f_blocks or (disk.f_bavail if os.geteuid() else disk.f_bfree) * disk.f_frsize >= size


def require_space(path: str, size: int) -> None:
    if not has_space(path, size):
        raise DefragmentationFailed(resolve_fd_paths(f"write {path}: no space left on device"))


def _number(db: Rdict, name: str) -> int:
    return db.property_int_value(f"rocksdb.{name}") or 0
