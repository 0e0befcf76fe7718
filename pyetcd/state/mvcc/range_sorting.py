"""The filters and sort orders of a Range, as etcd applies them (docs/protocol/kv.md#sort-order)."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator
from heapq import merge
from itertools import islice
from typing import Any, Final

from pyetcd.go_compat.sort import sort_like_go
from pyetcd.state.mvcc.key_value_codec import create_of, key_of, mod_of, value_of, version_of
from pyetcd.state.mvcc.range_types import (
    ORDER_DESCEND,
    TARGET_CREATE,
    TARGET_KEY,
    TARGET_MOD,
    TARGET_VALUE,
    TARGET_VERSION,
    Query,
)

RUN: Final = 1000  # the number of entries sorted or merged per slice
MAX_GO_SORT_ENTRIES: Final = 5000  # up to this many entries, ties are ordered as by Go's sort

SORT_KEYS: Final[dict[int, Callable[[bytes], Any]]] = {
    TARGET_KEY: key_of,
    TARGET_VERSION: version_of,
    TARGET_CREATE: create_of,
    TARGET_MOD: mod_of,
    TARGET_VALUE: value_of,
}


def filter_by_revision(q: Query, entries: list[bytes]) -> list[bytes]:
    """Return the entries that satisfy the query's minimum and maximum mod and create revisions.

    The bounds are inclusive, and a bound of 0 is ignored.
    """
    if q.max_mod:
        entries = [e for e in entries if mod_of(e) <= q.max_mod]
    if q.min_mod:
        entries = [e for e in entries if mod_of(e) >= q.min_mod]
    if q.max_create:
        entries = [e for e in entries if create_of(e) <= q.max_create]
    if q.min_create:
        entries = [e for e in entries if create_of(e) >= q.min_create]
    return entries


def sort_steps(
    q: Query, entries: list[bytes], by_key: dict[bytes, bytes] | None = None
) -> Generator[None, None, list[bytes]]:
    """Sort ``entries``, which are in key order, by the query's sort target. Yield periodically.

    If the query's sort order is ``NONE``, the entries are sorted in ascending order. ``by_key`` can supply the sort
    key of each entry (value_sorting.py).
    """
    sort_key = SORT_KEYS[q.target] if by_key is None else _lookup_in(by_key)
    descending = q.order == ORDER_DESCEND
    if q.limit == 1:
        first = yield from _first_index(sort_key, entries, descending)
        if first is not None:
            return [entries[first], *entries[:first], *entries[first + 1 :]]
    if len(entries) <= MAX_GO_SORT_ENTRIES and q.target != TARGET_KEY:
        return (yield from _sort_with_ties([sort_key(entry) for entry in entries], entries, descending))
    runs: list[list[tuple[Any, bytes]]] = []
    for at in range(0, len(entries), RUN):
        run = [(sort_key(entry), entry) for entry in entries[at : at + RUN]]
        run.sort(key=_first, reverse=descending)
        runs.append(run)
        if at:
            yield
    if len(runs) <= 1:
        return [entry for run in runs for _, entry in run]
    result: list[bytes] = []
    merged = merge(*map(_draining, runs), key=_first, reverse=descending)
    while part := [entry for _, entry in islice(merged, RUN)]:
        result += part
        yield
    return result


def _lookup_in(by_key: dict[bytes, bytes]) -> Callable[[bytes], Any]:
    return lambda entry: by_key[key_of(entry)]


def _first_index(
    sort_key: Callable[[bytes], Any], entries: list[bytes], descending: bool
) -> Generator[None, None, int | None]:
    """Return the index of the entry that would sort first, without sorting the entries.

    If several entries tie for first place, return None. The caller must then sort all entries to break the tie as etcd
    does.

    Args:
        sort_key: A function that returns the sort key of an entry.
        descending: True for descending order.
    """
    # This shortcut serves sorted queries for one entry, such as a lock client's query for the oldest key. For 2,000
    # keys, it takes 0.7 ms, whereas sorting takes 0.9 ms (`make micro`). The gain is larger if some sort keys are
    # equal, because a full sort must then emulate Go's algorithm.
    best: Any = None
    where: int | None = None
    is_unique = False
    for at in range(0, len(entries), RUN):
        if at:
            yield
        keys = list(map(sort_key, entries[at : at + RUN]))
        first = max(keys) if descending else min(keys)
        if best is None or (first > best if descending else first < best):
            best, where, is_unique = first, at + keys.index(first), keys.count(first) == 1
        elif first == best:
            is_unique = False
    return where if is_unique else None


def _sort_with_ties(keys: list[Any], entries: list[bytes], descending: bool) -> Generator[None, None, list[bytes]]:
    """Sort the entries by their sort keys ``keys``, in descending order if ``descending`` is true.

    Entries with equal sort keys end up in the same order as with Go's sort.
    """
    ranks = {key: rank for rank, key in enumerate(sorted(set(keys), reverse=descending))}
    pairs = [(ranks[key], entry) for key, entry in zip(keys, entries, strict=True)]
    if len(ranks) < len(pairs):
        yield from sort_like_go(pairs)
    else:
        pairs.sort()
    return [entry for _, entry in pairs]


def _draining(run: list[tuple[Any, bytes]]) -> Iterator[tuple[Any, bytes]]:
    """Yield the items of a list in order, and remove each item from the list.

    Freeing the items one at a time avoids a long pause at the end of a large sort.
    """
    run.reverse()
    while run:
        yield run.pop()


def _first(pair: tuple[Any, bytes]) -> Any:
    return pair[0]
