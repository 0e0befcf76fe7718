"""Estimates the size that etcd's bbolt database file would have with the same data.

pyetcd does not store its data in bbolt. The quota (docs/protocol/kv.md#quota), the Status RPC and the metrics use this
estimate so that they behave as in etcd.

Adding a key-value pair increases the estimate by the space that the pair would occupy in a bbolt leaf page. That space
depends only on the pair's size, so deleting the pair subtracts the same amount. If all pairs have the same size, the
estimate matches the size of the tree that storage/bbolt/tree.py builds.

etcd uses a few more pages than estimated, because bbolt keeps an old copy of the last leaf page until the next commit.
The number of extra pages depends on the timing of etcd's background commits.

In a comparison with etcd, both servers received 4,000 puts of 20 B to 4 KB. The estimate was within 1% of etcd's size,
and stayed within 1% after a compaction and after a defragmentation. With values of 1 MB, etcd stores up to four values
in a leaf, and its file is 10% larger than the estimate.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from operator import add
from typing import Final

from pyetcd.state.mvcc.backend import Bucket

PAGE: Final = 4096
COUNTED_BUCKETS: Final = (Bucket.KEY, Bucket.LEASE)  # the only buckets that can become large
_HEADER: Final = 16
_FILL: Final = PAGE * 9 // 10  # the bytes used in a leaf page when keys are inserted in ascending order
_FIXED: Final = 4  # two meta pages, the root, one leaf for all the small buckets
_MIN_ENTRIES: Final = 2  # the minimum entries per leaf, even if they need more than one page
_LEAVES: Final = (_FILL - _HEADER) // (16 + 17)  # leaves per branch page
_ENTRY: Final = 16  # a leaf element's header
PRECOMPUTED_SIZES: Final = _FILL - _HEADER - _ENTRY + 1  # LEAF_BYTES caches leaf_bytes() for all smaller sizes


def leaf_bytes(size: int) -> int:
    """Estimate how many bytes of a bbolt leaf an entry occupies, if its key and value have ``size`` bytes in total.

    The estimate is the size of a full leaf of such entries, divided by the number of entries in that leaf.
    """
    # bbolt fills a page only to 90% (_FILL bytes), so each page counts as _FILL bytes. A leaf always has at least two
    # entries. If the entries are large, the leaf therefore spans several pages.
    need = _ENTRY + size
    entries = max((_FILL - _HEADER) // need, _MIN_ENTRIES)
    pages = -(-(_HEADER + entries * need) // PAGE)
    return -(-pages * _FILL // entries)


# A lookup takes 0.05 µs, whereas calling leaf_bytes() takes 0.35 µs (`make micro`).
LEAF_BYTES: Final = tuple(leaf_bytes(size) for size in range(PRECOMPUTED_SIZES))


def total_leaf_bytes(keys: Sequence[bytes], values: Sequence[bytes]) -> int:
    """Estimate the total number of bytes that the given key-value pairs occupy in bbolt's leaf pages."""
    sizes = Counter(map(add, map(len, keys), map(len, values)))
    return sum(leaf_bytes(size) * count for size, count in sizes.items())


class SizeEstimate:
    """Estimates the size that etcd's bbolt file would have with the same keys and leases.

    The estimate is based on the number of bytes that those entries would occupy in leaf pages.

    ``high_water`` is the estimated file size. Like the size of a real bbolt file, the estimate does not shrink when
    entries are deleted.
    """

    __slots__ = ("bytes", "high_water")

    def __init__(self, bytes_in_use: int = 0, high_water: int = 0) -> None:
        self.bytes = bytes_in_use
        self.high_water = max(high_water, self.in_use + PAGE)

    @property
    def in_use(self) -> int:
        """The total size in bytes of the pages that hold data."""
        leaves = -(-self.bytes // _FILL)
        return PAGE * (_FIXED + leaves + (-(-leaves // _LEAVES) if leaves > 1 else 0))

    def grow(self) -> None:
        """If necessary, increase the estimated file size (``high_water``) to the pages in use plus one spare page.

        bbolt needs the spare page for copy-on-write. For example, a new etcd database uses 4 of its 5 pages.
        """
        needed = self.in_use + PAGE
        if needed > self.high_water:
            self.high_water = needed

    def shrink(self) -> None:
        """Remove the free pages from the estimated file size, as a defragmentation does."""
        self.high_water = self.in_use + PAGE

    def encode(self) -> bytes:
        """Encode the size estimate as sixteen bytes, which decode() reads."""
        return self.bytes.to_bytes(8, "big") + self.high_water.to_bytes(8, "big")

    @classmethod
    def decode(cls, data: bytes) -> SizeEstimate:
        """Decode a size estimate that encode() has written. Empty data gives the estimate for an empty database."""
        return cls(int.from_bytes(data[:8], "big"), int.from_bytes(data[8:], "big"))
