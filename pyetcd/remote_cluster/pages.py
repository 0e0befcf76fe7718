"""Read many keys in pages of a limited size. A member builds each response in memory, and can limit only its keys."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import accumulate
from typing import Any

from pyetcd.pb import rpc_pb2 as rpc

PAGE_BYTES = 2 << 20
PAGE_KEYS = 2000
FIRST_PAGE_KEYS = 4
CAUTIOUS_PAGE_KEYS = 16
"""The limit for values of unknown size, because large values can follow small values."""
REMAINING_KEYS_DIVISOR = 200
"""The limit grows in proportion to the remaining keys, because a member counts all of them for every page."""


def read_pages(
    read: Callable[[rpc.RangeRequest], rpc.RangeResponse],
    key: bytes = b"\0",
    range_end: bytes = b"\0",
    limit: int = FIRST_PAGE_KEYS,
    revision: Callable[[], int] = lambda: 0,
) -> Iterator[rpc.RangeResponse]:
    """Yield the pages of a key range. The first page has ``limit`` keys, and ``revision`` is called for each page."""
    while True:
        page = read(rpc.RangeRequest(key=key, range_end=range_end, limit=limit, revision=revision()))
        yield page
        if not page.more:
            return
        key, most = page.kvs[-1].key + b"\0", max(CAUTIOUS_PAGE_KEYS, page.count // REMAINING_KEYS_DIVISOR)
        largest = max(kv.ByteSize() for kv in page.kvs)
        limit = max(1, min(2 * limit, most, PAGE_KEYS, PAGE_BYTES // largest))


def keys_that_fit(kvs: Iterable[Any]) -> int:
    """Return how many of these KeyValues fit in one page. The result is at least 1."""
    return max(1, sum(size <= PAGE_BYTES for size in accumulate(kv.ByteSize() for kv in kvs)))
