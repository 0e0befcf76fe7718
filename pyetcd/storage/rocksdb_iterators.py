"""Creates all RocksDB iterators, and keeps alive what they borrow.

rocksdict gives RocksDB a pointer into the ``bytes`` of an iterator's upper bound, but keeps no reference to them. If
the bound is freed, the iteration ends at an arbitrary key. No bare iterator may therefore leave this module. A local
variable is not enough to own the bound, because mypyc releases a variable after its last use.

The other arguments that pyetcd passes to rocksdict are copied, or are needed only during the call. Iterators and
snapshots keep their database open, even after ``Rdict.close``.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, repeat
from typing import Any

from pyetcd.base.installation import HAS_ROCKSDB

if HAS_ROCKSDB:
    from rocksdict import Rdict, ReadOptions

Row = tuple[bytes, bytes]


def unchecked_rows(db: Rdict, low: bytes, high: bytes, readahead: int = 0) -> Iterator[Row]:
    """Return the rows of ``[low, high)``. This is the fastest way, but a read error silently ends the rows."""
    items: Any = db.items(from_key=low, read_opt=_options(high, readahead))
    owner: Any = repeat(high, 0)  # It yields nothing, and the chain holds it until the items have ended.
    return chain(items, owner)


class RocksCursor:
    """Reads the rows before ``high`` as they were when the cursor was created. Read errors raise an exception.

    Args:
        in_use: An object that keeps the database's files from being removed.

    Attributes:
        next_key: The key at which the latest failed iteration would have continued.
    """

    def __init__(self, db: Rdict, high: bytes, in_use: object = None) -> None:
        # Attributes are released in this order, so the iterator is destroyed first.
        self._iterator: Any = db.iter(_options(high, 0))
        self._high = high
        self._in_use = in_use
        self.next_key = b""

    def has_row_from(self, low: bytes) -> bool:
        self._iterator.seek(low)
        self._iterator.status()
        return bool(self._iterator.valid())

    def rows(self, low: bytes, prefix_length: int) -> Iterator[Row]:
        """Yield the rows from ``low`` on, without the first ``prefix_length`` bytes of each key."""
        iterator, last = self._iterator, b""
        valid, key, value, following = iterator.valid, iterator.key, iterator.value, iterator.next
        iterator.seek(low)
        while valid():
            last = key()
            yield last[prefix_length:], value()
            following()
        self.next_key = last + b"\0" if last else low
        iterator.status()


def _options(high: bytes, readahead: int) -> ReadOptions:
    options = ReadOptions()
    options.set_iterate_upper_bound(high)
    if readahead:
        options.set_readahead_size(readahead)
    # A scan reads each block once, so caching would only evict blocks that other reads need.
    options.fill_cache(False)  # type: ignore[call-arg]  # The type stub omits the argument.
    return options
