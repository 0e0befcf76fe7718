"""Deletes a key range or the keys of a lease in bulk, one tree leaf at a time. One request may delete a million keys.

In a benchmark that puts 2,000 keys and then deletes them (`make micro`), the total time per key is 4 µs with bulk
deletion and 11 µs with individual deletions.

The functions whose names end in ``_steps`` are generators that yield periodically. Readers must never see a partial
deletion, so the caller must run these generators on a working copy of the store. incremental_write.py provides such a
copy as ``RevisionDraft.store``.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import compress
from typing import Any, Final

from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.index import Index
from pyetcd.state.mvcc.key_value_codec import encode_deleted, encode_tombstones, frame
from pyetcd.state.mvcc.range_types import Change
from pyetcd.state.mvcc.revision import MAIN_SHIFT, TOMBSTONE, tombstone_keys

SLICE: Final = 500
"""The number of keys deleted per time slice, which takes about 2 ms."""
GROUPED_KEYS_PER_SLICE: Final = 3000
"""The number of keys that are grouped by tree leaf in one time slice."""
RECENT_DELETIONS: Final = 1000
"""The number of changes in one revision after which deleted values are not kept for lagging watchers."""


class Deletions(Sequence[Change]):
    """The changes of one delete operation, as a sequence that creates each Change object on demand.

    Most Change objects are never created, because watchers need only the changes to the keys that they watch.

    Attributes:
        keys: The deleted keys in ascending order.
        prevs: The previous KeyValue of each key, as a length-delimited protobuf field or a reference.
    """

    __slots__ = ("keys", "main", "prevs")

    def __init__(self, main: int) -> None:
        self.main = main
        self.keys: list[bytes] = []
        self.prevs: list[bytes] = []

    def __len__(self) -> int:
        return len(self.keys)

    def __getitem__(self, at: Any) -> Any:
        if isinstance(at, slice):
            return [self._change(*pair) for pair in zip(self.keys[at], self.prevs[at], strict=True)]
        return self._change(self.keys[at], self.prevs[at])

    def __iter__(self) -> Iterator[Change]:
        return map(self._change, self.keys, self.prevs)

    def _change(self, key: bytes, prev: bytes) -> Change:
        return Change(True, key, frame(encode_deleted(key, self.main)), prev, False)


def changed_keys(changes: Sequence[Change]) -> Sequence[bytes]:
    """Return the key of each change.

    If ``changes`` is a ``Deletions`` object, its key list is returned directly to avoid creating ``Change`` objects.
    """
    return changes.keys if type(changes) is Deletions else [change.key for change in changes]


def erase(index: Index, key: bytes, end: bytes, main: int, sub: int) -> Deletions:
    """Delete the existing keys in a range as part of revision ``main``, with sub-revisions that start at ``sub``."""
    deleted = Deletions(main)
    for _ in erase_steps(index, key, end, sub, deleted):
        pass
    return deleted


def erase_steps(index: Index, key: bytes, end: bytes, sub: int, deleted: Deletions) -> Iterator[None]:
    """Delete the existing keys in a range, yielding periodically, and append the changes to ``deleted``.

    The deletions belong to the revision ``deleted.main``, and their sub-revisions start at ``sub``.
    """
    live = index.live
    start, stop = live.bounds(key, end or key + b"\0")
    mark = SLICE
    for n in range(start[0], stop[0] + 1):
        leaf = live.leaves[n]
        part = slice(start[1] if n == start[0] else 0, stop[1] if n == stop[0] else None)
        if keys := leaf.keys[part]:
            _write_tombstones(index, keys, leaf.revs[part], leaf.framed[part], sub, deleted)
        if len(deleted) >= mark:
            mark = len(deleted) + SLICE
            yield
    if deleted:
        live.remove_range(start, stop)


def erase_keys(index: Index, keys: Iterable[bytes], main: int) -> Deletions:
    """Delete ``keys`` in a single revision, and return the deletions in ascending key order.

    The keys must exist, but they do not need to be sorted.
    """
    deleted = Deletions(main)
    for _ in erase_keys_steps(index, keys, deleted):
        pass
    return deleted


def erase_keys_steps(index: Index, keys: Iterable[bytes], deleted: Deletions) -> Iterator[None]:
    """Delete existing keys, given in any order, and yield periodically so that other requests can run.

    The changes are appended to the argument ``deleted`` in ascending key order.
    """
    # Sorting a million keys at once would block the event loop. Group the keys by the tree leaf that holds them, and
    # sort each group separately.
    firsts = index.live.firsts
    by_leaf: defaultdict[int, list[bytes]] = defaultdict(list)
    for at, key in enumerate(keys, start=1):
        by_leaf[bisect_right(firsts, key)].append(key)
        if not at % GROUPED_KEYS_PER_SLICE:
            yield
    mark = SLICE
    for leaf_index in sorted(by_leaf):
        _erase_in_leaf(index, sorted(by_leaf.pop(leaf_index)), deleted)
        if len(deleted) >= mark:
            mark = len(deleted) + SLICE
            yield


def _erase_in_leaf(index: Index, keys: list[bytes], deleted: Deletions) -> None:
    """Delete ``keys``, which must be sorted and must all be in the same tree leaf."""
    live = index.live
    i, a = live.position(keys[0])
    leaf, b = live.leaves[i], a + len(keys)
    if leaf.keys[a:b] == keys:
        _write_tombstones(index, leaf.keys[a:b], leaf.revs[a:b], leaf.framed[a:b], 0, deleted)
        live.remove_range((i, a), (i, b))
        return
    chosen = set(keys)
    is_deleted = [key in chosen for key in leaf.keys]
    revs, prevs = list(compress(leaf.revs, is_deleted)), list(compress(leaf.framed, is_deleted))
    _write_tombstones(index, list(compress(leaf.keys, is_deleted)), revs, prevs, 0, deleted)
    live.remove_marked(i, is_deleted)


def _write_tombstones(
    index: Index, keys: list[bytes], revs: list[int], prevs: list[bytes], sub: int, deleted: Deletions
) -> None:
    """Write a tombstone for each key. The keys must all be in one tree leaf.

    Args:
        revs: The revision of each key before the deletion.
        prevs: The encoded KeyValue of each key before the deletion.
        deleted: The changes of the delete operation so far. This function appends one change per key.
    """
    history, count, main = index.history, len(keys), deleted.main
    sub += len(deleted)
    first = main << MAIN_SHIFT | sub << 1 | TOMBSTONE
    tombstones = range(first, first + 2 * count, 2)
    history.add_tombstones(keys, revs, tombstones)
    history.deleted_keys.add_all(keys)
    history.changed_revs += tombstones
    history.changed_keys += keys
    index.backend.put_all(Bucket.KEY, tombstone_keys(main, sub, count), encode_tombstones(keys))
    if sub < RECENT_DELETIONS:
        for prev, rev in zip(prevs, revs, strict=True):
            index.values.supersede(prev, rev)
    else:
        index.values.discard(prevs)
    deleted.keys += keys
    deleted.prevs += prevs
