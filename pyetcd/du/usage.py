"""Adds up the revisions of a database by key and by prefix, without keeping any value."""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, compress
from operator import add, not_
from typing import Final, NamedTuple

from pyetcd.pb.columns import BYTES, columns_message
from pyetcd.state.mvcc.backend import in_batches
from pyetcd.state.mvcc.revision import from_key, main_revision
from pyetcd.storage.bbolt.page import Row
from pyetcd.storage.bbolt_size_estimate import leaf_bytes

_ONE: Final = 1 << 44
"""A *tally* is a number of revisions times this, plus their bytes. It is smaller and quicker than an object."""
_PUT_KEY_BYTES: Final = 17  # The row key of a deletion has one more byte.
_EMPTY_VALUE: Final = b"\x2a\x00"
_BATCH_ROWS: Final = 1000


class Usage(NamedTuple):
    """``bytes`` is the sum of ``current_bytes`` and ``old_bytes``. A deletion is an old revision without a value."""

    bytes: int
    keys: int
    current_bytes: int
    old_revisions: int
    old_bytes: int


def _usage(current: int, old: int) -> Usage:
    return Usage((current + old) % _ONE, *divmod(current, _ONE), *divmod(old, _ONE))


_Columns: Final = columns_message(keys=(1, BYTES), values=(5, BYTES))  # These are the fields of KeyValue.


def _keys_and_sizes(bodies: Sequence[bytes]) -> tuple[list[bytes], list[int]]:
    """Decode encoded KeyValues in one call, which is three times as fast as decoding each one."""
    # An empty value is never encoded, so one can mark the end of each row. The row's own value precedes the mark.
    columns = _Columns.FromString(_EMPTY_VALUE.join(chain(bodies, [b""])))
    keys, lengths = columns.keys[:], list(map(len, columns.values[:]))
    return keys, list(map(add, map(len, keys), compress(chain([0], lengths), map(not_, lengths))))


class KeyUsage:
    """The usage of each key in the rows of a ``key`` bucket, which must be in the order of their revisions.

    The constructor raises DecodeError or ValueError for an invalid row.

    Attributes:
        leaf_bytes: The estimated space of all rows in the leaves of a defragmented database.
        current_leaf_bytes: The same, without the old revisions.
    """

    def __init__(self, rows: Iterable[Row], progress: Callable[[int], object]) -> None:
        self._sizes: dict[bytes, int] = {}  # of the keys that exist, with their values
        self._old: dict[bytes, int] = {}  # tallies
        self.revision, count, encoded_bytes, sizes = 1, 0, 0, Counter[int]()
        for batch in in_batches(rows, _BATCH_ROWS):
            self.revision = main_revision(from_key(batch[-1][0]))
            row_keys, bodies = zip(*batch, strict=True)
            if not all(bodies):  # A restore with --bump-revision writes an empty row.
                row_keys, bodies = tuple(compress(row_keys, bodies)), tuple(filter(None, bodies))
            keys, batch_sizes = _keys_and_sizes(bodies)
            self._add(zip(map(len, row_keys), keys, batch_sizes, strict=True))
            sizes.update(batch_sizes)
            encoded_bytes += sum(map(len, bodies))
            progress(count := count + len(bodies))
        self.total = _usage(len(self._sizes) * _ONE + sum(self._sizes.values()), sum(self._old.values()))
        metadata_bytes = _PUT_KEY_BYTES + round((encoded_bytes - self.total.bytes) / max(count, 1))
        self.leaf_bytes, self.current_leaf_bytes = (
            sum(leaf_bytes(size + metadata_bytes) * times for size, times in histogram.items())
            for histogram in (sizes, Counter(self._sizes.values()))
        )

    def _add(self, revisions: Iterable[tuple[int, bytes, int]]) -> None:
        sizes, old = self._sizes, self._old
        for row_key_bytes, key, size in revisions:
            if key in sizes:
                old[key] = old.get(key, 0) + _ONE + sizes[key]
            if row_key_bytes == _PUT_KEY_BYTES:
                sizes[key] = size
            else:
                sizes.pop(key, None)
                old[key] = old.get(key, 0) + _ONE + size

    def by_group(self, prefix: bytes, group_of: Callable[[bytes], bytes]) -> list[tuple[bytes, Usage]]:
        """Return the groups of the keys that start with ``prefix``, largest first.

        ``group_of`` gets a key up to its last slash.
        """
        groups: dict[bytes, list[int]] = {}
        for column, (numbers, extra) in enumerate(((self._sizes, _ONE), (self._old, 0))):
            directories: dict[bytes, int] = {}
            for key, number in _select(numbers, prefix):
                directory = key[: key.rfind(b"/") + 1]
                directories[directory] = directories.get(directory, 0) + number + extra
            for directory, tally in directories.items():
                groups.setdefault(group_of(directory), [0, 0])[column] += tally
        return sorted(((group, _usage(*tallies)) for group, tallies in groups.items()), key=_largest_first)

    def largest_keys(self, prefix: bytes, count: int) -> list[tuple[bytes, Usage]]:
        largest = heapq.nsmallest(count, self._negated_sizes(prefix)) if count else []
        sizes, old = self._sizes, self._old
        return [(key, _usage(sizes[key] + _ONE if key in sizes else 0, old.get(key, 0))) for _, key in largest]

    def _negated_sizes(self, prefix: bytes) -> Iterator[tuple[int, bytes]]:
        sizes, old = self._sizes, self._old
        yield from ((-size, key) for key, size in _select(sizes, prefix) if key not in old)
        yield from ((-(tally % _ONE) - sizes.get(key, 0), key) for key, tally in _select(old, prefix))


def _select(numbers: dict[bytes, int], prefix: bytes) -> Iterable[tuple[bytes, int]]:
    return (each for each in numbers.items() if each[0].startswith(prefix)) if prefix else numbers.items()


def _largest_first(item: tuple[bytes, Usage]) -> tuple[int, bytes]:
    return -item[1].bytes, item[0]
