"""Executes range queries.

A simple query (``Query.plain``) of the current revision runs in one step if its values are in memory. Any other query
runs in short steps (time slices), so that other requests can run between the steps.

A query of an older revision reads the key range in batches. The store can change between two batches without affecting
the result:

- Inserted keys do not shift the query's position, because each batch looks up its start by key.
- Deleted keys are still found, because the query also searches the set of deleted keys.
- A compaction waits for the query, because the query registers itself in ``Index.readers``.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Generator, Iterable, Iterator
from typing import Final

from pyetcd.errors import Compacted
from pyetcd.state.mvcc.backend import BATCH_BYTES
from pyetcd.state.mvcc.index import Index
from pyetcd.state.mvcc.key_tree import KeyTree
from pyetcd.state.mvcc.key_value_codec import REFERENCE, any_reference, full_size, key_of, total_size, without_values
from pyetcd.state.mvcc.range_sorting import filter_by_revision, sort_steps
from pyetcd.state.mvcc.range_types import TARGET_KEY, TARGET_VALUE, Query, RangeResult
from pyetcd.state.mvcc.read_budget import STEP_SECONDS
from pyetcd.state.mvcc.response_chunks import EMPTY, Chunk, Rope
from pyetcd.state.mvcc.revision import TOMBSTONE, packed_after
from pyetcd.state.mvcc.value_loader import ValueLoader
from pyetcd.state.mvcc.value_sorting import value_sort_keys

BATCH_KEYS: Final = 256  # the number of keys read per slice
SLICE: Final = 400  # the number of entries processed per slice
SCANNED_ENTRIES: Final = 10_000  # the number of entries searched for a reference per slice
BATCH_OVERHEAD: Final = 50  # the work of reading an empty part, in entries
ENTRY_BYTES: Final = 4096  # reading or copying this many bytes is as much work as one entry
REFERENCE_COST: Final = 32  # reading a value from the backend is as much work as this many entries
MAX_DIRECT_COST: Final = 8  # a costlier value on disk is read like a range, because a transaction can read many

Entry = bytes | int  # an entry of the key tree, or the packed revision of an older KeyValue


def range_at(index: Index, q: Query, current: int) -> RangeResult:
    """Execute a range query in one step.

    ``current`` is the newest revision that the query may read. Inside a transaction that has already changed a key,
    pass the transaction's own revision.

    Raises Compacted if ``q.revision`` has been compacted, and FutureRevision if that revision does not exist yet.
    Raises InvalidSortOption if the sort order or the sort target is unknown.
    """
    # Reading directly from the in-memory tree takes 1.2 µs for one key and 37 µs for 1,000 keys, compared with 6.4 µs
    # and 87 µs through range_steps (`make micro`).
    if q.plain and (q.revision <= 0 or q.revision == current):
        if q.end:
            return _plain_range(index, q, current)
        framed = index.live.get(q.key) if q.count_only else index.get(q.key)
        if framed is None:
            return RangeResult(EMPTY, 0, False, 0, current)
        if q.count_only:
            return RangeResult(EMPTY, 0, False, 1, current)
        return RangeResult(Rope(len(framed), ((framed,),)), 1, False, 1, current)
    return next(result for result in range_steps(index, q, current) if result is not None)


def _plain_range(index: Index, q: Query, current: int) -> RangeResult:
    """Execute a range query that has no filters, uses key order and reads the current revision.

    The result refers to slices of the in-memory tree, so the entries do not have to be examined one by one.
    """
    live = index.live
    start, stop = live.bounds(q.key, q.end or q.key + b"\0")
    count = live.count(start, stop)
    if q.count_only or not count:
        return RangeResult(EMPTY, 0, False, count, current)
    returned = count
    if 0 < q.limit < count:
        returned, stop = q.limit, live.advance(start, q.limit)
    kvs, is_complete = live.rope(start, stop)
    if not is_complete:
        kvs = ValueLoader(index).attach(kvs)
    return RangeResult(kvs, returned, returned < count, count, current)


def range_cost(index: Index, key: bytes, end: bytes, limit: int) -> int:
    """Estimate the work of reading a key range, in entries. Above ``limit``, the estimate can be too low."""
    stop = exclusive_end(key, end)
    cost = index.live.count_between(key, stop)
    return cost if cost > limit else sum(map(_entries_cost, _current_chunks(index.live, key, stop, cost)))


def keys_cost(index: Index, keys: Iterable[bytes]) -> int:
    """Estimate the work of reading those ``keys`` that exist, in entries."""
    return _entries_cost([entry for entry in map(index.live.get, keys) if entry is not None])


def value_cost(index: Index, key: bytes, is_read: bool = False) -> int:
    """Estimate the work that its value adds to an operation on ``key``, in entries.

    Without ``is_read``, only a watcher may need the value, so the read counts only while the disk is slow.
    """
    entry = index.live.get(key)
    if entry is None:
        return 0
    counts_read = entry[0] == REFERENCE and (is_read or index.values.budget.is_slow)
    return full_size(entry) // ENTRY_BYTES + (REFERENCE_COST if counts_read else 0)


def _entries_cost(entries: Chunk) -> int:
    # The size of a cached value counts too, because a single step copies the value for each response and watcher.
    if not any_reference(entries):
        return len(entries) + sum(map(len, entries)) // ENTRY_BYTES
    return sum([REFERENCE_COST if each[0] == REFERENCE else 1 for each in entries]) + total_size(entries) // ENTRY_BYTES


def _needs_steps(index: Index, key: bytes) -> bool:
    size = index.uncached_size(key)
    return size > 0 and (size // ENTRY_BYTES > MAX_DIRECT_COST or index.values.budget.is_spent)


def range_steps(index: Index, q: Query, current: int) -> Iterator[RangeResult | None]:
    """Execute a range query incrementally. Yield None periodically, and finally yield the result.

    The result reflects the state of the store when the iteration began. Writes that happen while this generator is
    suspended do not affect the result.
    """
    q.check()
    revision = index.resolve(q.revision, current)
    values = index.values
    if q.plain and revision == current:
        is_direct = not q.end and not (values.has_overflowed and _needs_steps(index, q.key))
        result = range_at(index, q, current) if is_direct else _plain_range(index, q, current)
        if result.kvs.load is not None:
            result.kvs = yield from ValueLoader(index).read_ahead(result.kvs, q)
        elif q.end:
            values.hits += result.returned
    elif q.count_only:
        with index.readers.register():
            result = RangeResult(EMPTY, 0, False, (yield from _count(index, q, revision, current)), current)
    else:
        reader = ValueLoader(index)
        with index.readers.register():
            if revision != current:  # As in read_ahead, the first step must not read from the backend.
                yield None
            result = yield from _collect(index, reader, q, revision, current)
        if not q.keys_only:
            result.kvs = yield from reader.read_ahead(result.kvs, q)
    yield result


def _count(index: Index, q: Query, revision: int, current: int) -> Generator[None, None, int]:
    end = exclusive_end(q.key, q.end)
    if revision == current:
        return index.live.count_between(q.key, end)
    return (yield from count_steps(index, q.key, end, revision, current))


def _collect(
    index: Index, reader: ValueLoader, q: Query, revision: int, current: int
) -> Generator[None, None, RangeResult]:
    """Execute any range query: read, filter, sort and limit the entries, and strip values for keys_only."""
    key, end = q.key, exclusive_end(q.key, q.end)
    # This reproduces a quirk of etcd. If a query has a sort target but no sort order and no filter, etcd reads only the
    # first limit + 1 keys, and then sorts only those keys.
    max_entries = 0 if q.explicit_order or q.filtered or q.limit <= 0 else q.limit + 1
    # Current entries are in memory anyway, but old values would accumulate until the query ends.
    drops_early = q.keys_only and revision != current and q.target != TARGET_VALUE
    if revision == current:
        count = index.live.count_between(key, end)
        source: Iterable[Chunk] = _current_chunks(index.live, key, end, min(max_entries or count, count))
    else:
        count = -1
        batches = walk(index, key, end, revision, min(max_entries or BATCH_KEYS, BATCH_KEYS))
        source = _fetch_entries(index, batches, max_entries, None if drops_early else reader)
    # etcd 3.7 serves a keys_only query from its index, which has no lease IDs. The response has lease IDs only if the
    # query is sorted by value, or if the emulated etcd version is older than 3.7.
    keep_lease = q.target == TARGET_VALUE or index.keys_only_shows_lease
    entries, seen = yield from _gather(
        index, q, source, max_entries, is_fetched=revision != current, drops_values=drops_early, keep_lease=keep_lease
    )
    if count < 0:
        count = seen
        if max_entries and seen >= max_entries:
            count = yield from count_steps(index, key, end, revision, max(current, index.revision))
    if q.target == TARGET_VALUE and (yield from _has_reference(entries)):
        by_key = yield from value_sort_keys(reader, entries)
        entries = yield from sort_steps(q, entries, by_key)
    elif q.explicit_order or q.target != TARGET_KEY:
        entries = yield from sort_steps(q, entries)
    returned = min(q.limit, len(entries)) if q.limit > 0 else len(entries)
    kvs = yield from _rope(entries, returned, drops_values=q.keys_only and not drops_early, keep_lease=keep_lease)
    return RangeResult(kvs, returned, returned < len(entries), count, current)


def _has_reference(entries: list[bytes]) -> Generator[None, None, bool]:
    for at in range(0, len(entries), SCANNED_ENTRIES):
        if at:
            yield
        if any_reference(entries[at : at + SCANNED_ENTRIES]):
            return True
    return False


def _current_chunks(live: KeyTree, key: bytes, end: bytes | None, n: int) -> Iterable[Chunk]:
    """Return the first ``n`` entries of the key range [key, end), in chunks. Later writes do not affect the result."""
    start = live.position(key)
    return live.rope(start, live.advance(start, n))[0].chunks


def _gather(
    index: Index,
    q: Query,
    source: Iterable[Chunk],
    max_entries: int,
    *,
    is_fetched: bool,
    drops_values: bool,
    keep_lease: bool,
) -> Generator[None, None, tuple[list[bytes], int]]:
    """Collect the entries from ``source`` that pass the query's filters, yielding periodically.

    Return ``(entries, seen)``, where ``seen`` counts all entries that were read, whether or not they passed the
    filters.

    Args:
        max_entries: The number of entries after which to stop reading, or 0 to read all entries.
        is_fetched: Whether the entries may come from the backend. If so, the generator yields more often for large
            entries, because they take longer to read.
        drops_values: Whether to remove the value of each entry. The lease ID is removed too, unless ``keep_lease`` is
            true.
    """
    entries: list[bytes] = []
    seen = work = 0
    deadline = index.values.budget.now() + STEP_SECONDS
    for part in source:
        seen += len(part)
        kept = filter_by_revision(q, list(part)) if q.filtered else part
        entries += without_values(kept, keep_lease=keep_lease) if drops_values else kept
        if max_entries and seen >= max_entries:
            return entries[:max_entries], seen
        work += len(part) + BATCH_OVERHEAD + (total_size(part) // ENTRY_BYTES if is_fetched else 0)
        if work > SLICE or (is_fetched and index.values.budget.now() > deadline):
            yield
            work, deadline = 0, index.values.budget.now() + STEP_SECONDS
    return entries, seen


def _rope(entries: list[bytes], n: int, *, drops_values: bool, keep_lease: bool) -> Generator[None, None, Rope]:
    """Return the first ``n`` entries as a Rope (a chunked byte sequence).

    With ``drops_values``, the values are omitted. The lease IDs are omitted too, unless ``keep_lease`` is true.
    """
    chunks: list[Chunk] = []
    size = 0
    for at in range(0, n, SLICE):
        part = entries[at : min(at + SLICE, n)]
        if drops_values:
            part = without_values(part, keep_lease=keep_lease)
        size += sum(map(len, part)) if drops_values else total_size(part)
        chunks.append(part)
        if at:
            yield
    return Rope(size, chunks) if chunks else EMPTY


def exclusive_end(key: bytes, end: bytes) -> bytes | None:
    """Convert a range_end to an exclusive upper bound. Return None if the range extends to the end of the keyspace."""
    if not end:
        return key + b"\0"
    return None if end == b"\0" else end


def walk(
    index: Index, key: bytes, end: bytes | None, revision: int, batch_size: int = BATCH_KEYS
) -> Iterator[list[Entry]]:
    """Yield one entry for each key that existed in [key, end) at ``revision``, in key order and in batches.

    An entry is either the key's encoded KeyValue (bytes), or the packed revision (int) at which to look up that
    KeyValue in the backend. A batch may be empty.

    Args:
        batch_size: The size of the first batch. Pass a small number for a query with a small limit.
    """
    while end is None or key < end:
        live, dead = index.live, index.history.deleted_keys
        i, a = live.position(key)
        keys = live.leaves[i].keys
        b = min(a + batch_size, len(keys))
        stop = keys[b] if b < len(keys) else live.firsts[i + 1] if i + 1 < len(live.firsts) else None
        if end is not None and (stop is None or stop >= end):
            stop, b = end, bisect_left(keys, end, a, b)
        deleted_keys = dead.slice(key, stop, batch_size)
        if len(deleted_keys) == batch_size:
            stop = deleted_keys[-1] + b"\0"
            b = bisect_left(keys, stop, a, b)
        yield _lookup_batch(index, i, a, b, deleted_keys, revision)
        if stop is None:
            return
        # The batches grow, so that a long run of deleted keys takes only a few batches.
        key, batch_size = stop, min(2 * batch_size, BATCH_KEYS)


def _lookup_batch(index: Index, i: int, a: int, b: int, deleted_keys: list[bytes], revision: int) -> list[Entry]:
    """Look up a small group of keys as of ``revision``, and return one entry per key, in key order.

    The group consists of the keys at the indexes [a, b) of tree leaf ``i``, plus ``deleted_keys``. Keys that did not
    exist at ``revision`` are omitted. An entry is either an encoded KeyValue, or the packed revision at which to look
    up that KeyValue in the backend.
    """
    leaf, bound, at = index.live.leaves[i], packed_after(revision), index.history.revision_at
    keys = leaf.keys[a:b]
    entries: list[Entry] = [
        framed if rev < bound else at(key, revision)
        for key, framed, rev in zip(keys, leaf.framed[a:b], leaf.revs[a:b], strict=True)
    ]
    deleted_entries = [(key, rev) for key in deleted_keys if (rev := at(key, revision))]
    if deleted_entries:
        merged = sorted([*zip(keys, entries, strict=True), *deleted_entries], key=lambda pair: pair[0])
        entries = [entry for _, entry in merged]
    return [entry for entry in entries if entry]


def _fetch_entries(
    index: Index, batches: Iterator[list[Entry]], max_entries: int, reader: ValueLoader | None
) -> Iterator[list[bytes]]:
    """Yield lists of encoded KeyValues for the entries in ``batches``, reading from the backend where necessary.

    An entry of type bytes is passed on, even a reference. An entry of type int is the revision under which the backend
    stores the KeyValue. Each yielded list contains at most about BATCH_BYTES of data from the backend.

    The generator stops after ``max_entries`` KeyValues. Pass 0 for no limit. With a ``reader``, the values that the
    response may not hold become references.
    """
    count = 0
    for entries in batches:
        part: list[bytes] = []
        size, deadline = 0, index.values.budget.now() + STEP_SECONDS
        needed = entries[: max_entries - count] if max_entries else entries
        fetched = index.fetch_each([entry for entry in needed if isinstance(entry, int)])
        for entry in needed:
            if isinstance(entry, bytes):
                part.append(entry)
                continue
            if size >= BATCH_BYTES or index.values.budget.now() > deadline:
                yield part
                part, size, deadline = [], 0, index.values.budget.now() + STEP_SECONDS
            while index.values.budget.must_wait():  # The caller yields after a few empty parts.
                yield part
                part = []
            framed = next(fetched)
            part.append(framed if reader is None else reader.hold(framed, entry))
            size += len(framed)
        yield part
        count += len(entries)
        if max_entries and count >= max_entries:
            return


def count_steps(index: Index, key: bytes, end: bytes | None, revision: int, current: int) -> Generator[None, None, int]:
    """Count the keys that existed in [key, end) at ``revision``.

    This generator yields None periodically so that other work can run, and finally returns the count. Pass the store's
    current revision as ``current``.
    """
    history = index.history
    total = index.live.count_between(key, end)
    start, stop = history.position_after(revision), history.position_after(current)
    # There are two ways to count. Either examine every key in the range, or take the current count and correct it for
    # the keys that were created or deleted after the requested revision. Choose the way that visits fewer items.
    if stop - start > total + len(history.deleted_keys):
        return (yield from _count_by_walk(index, key, end, revision))
    seen: set[bytes] = set()
    for at in range(start, stop, BATCH_KEYS):
        for name in history.changed_between(at, min(at + BATCH_KEYS, stop)):
            if name >= key and (end is None or name < end) and name not in seen:
                seen.add(name)
                total += (history.revision_at(name, revision) != 0) - _existed_at(index, name, current)
        yield
    return total


def _count_by_walk(index: Index, key: bytes, end: bytes | None, revision: int) -> Generator[None, None, int]:
    total = 0
    for entries in walk(index, key, end, revision):
        total += len(entries)
        yield
    return total


def count(index: Index, key: bytes, end: bytes | None, revision: int) -> int:
    """Return the number of keys that existed in [key, end) at ``revision``.

    This function runs the generator ``count_steps`` to completion, without yielding to the event loop.
    """
    steps = count_steps(index, key, end, revision, index.revision)
    while True:
        try:
            next(steps)
        except StopIteration as done:
            return int(done.value)


def _existed_at(index: Index, key: bytes, revision: int) -> bool:
    """Return whether ``key`` existed at ``revision``.

    The history of earlier revisions is checked first. The key's current revision is looked up only if necessary.
    """
    revs, bound = index.history.revs.get(key), packed_after(revision)
    if revs is not None and revs[-1] < bound and not revs[-1] & TOMBSTONE:
        return True  # a put at or before the revision, followed by the live revision
    return 0 < index.live.revision_of(key) < bound or index.history.revision_at(key, revision) != 0


class RangeStreamCursor:
    """A cursor that reads one key range in chunks at a fixed revision, for the RangeStream RPC.

    Between reads, the cursor does not delay compactions. If its revision is compacted, the next read raises Compacted.

    Attributes:
        revision: The revision that the cursor reads.
    """

    __slots__ = ("_end", "_index", "_keys_only", "_next", "revision")

    def __init__(self, index: Index, q: Query) -> None:
        self._index = index
        self._next = q.key
        self._end = exclusive_end(q.key, q.end)
        self._keys_only = q.keys_only
        self.revision = index.resolve(q.revision, index.revision)

    def next(self, limit: int) -> tuple[list[bytes], bool]:
        """Return the next ``limit`` encoded KeyValues, and whether more follow.

        A ``limit`` of 0 or less returns all remaining KeyValues. Raises Compacted if the cursor's revision has been
        compacted.
        """
        result = next(result for result in self.next_steps(limit) if result is not None)
        return result.kvs.entries(), result.more

    def next_steps(self, limit: int) -> Iterator[RangeResult | None]:
        """Do the work of ``next`` in steps. Yield None between them, and finally a result whose ``count`` is 0."""
        return self._index.restart_if_replaced(lambda: self._read(limit))

    def _read(self, limit: int) -> Iterator[RangeResult | None]:
        index, keys_only = self._index, self._keys_only
        if index.compact_revision > self.revision:
            raise Compacted
        reader, max_entries = ValueLoader(index), limit + 1 if limit > 0 else 0
        batches = walk(index, self._next, self._end, self.revision, min(max_entries or BATCH_KEYS, BATCH_KEYS))
        entries: list[bytes] = []
        with index.readers.register():
            for part in _fetch_entries(index, batches, max_entries, None if keys_only else reader):
                entries += without_values(part, keep_lease=False) if keys_only else part
                yield from reader.pause_if_due()
        returned = min(limit, len(entries)) if limit > 0 else len(entries)
        kvs = yield from _rope(entries, returned, drops_values=False, keep_lease=False)
        if not keys_only:
            kvs = yield from reader.read_ahead(kvs)
        if returned:
            self._next = key_of(entries[returned - 1]) + b"\0"
        yield RangeResult(kvs, returned, returned < len(entries), 0, self.revision)

    def remaining(self) -> int:
        """Return the number of entries that ``next`` has not returned yet.

        Raises Compacted if the cursor's revision has been compacted.
        """
        if self._index.compact_revision > self.revision:
            raise Compacted
        return count(self._index, self._next, self._end, self.revision)
