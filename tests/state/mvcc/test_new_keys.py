"""The batched puts of a transaction are compared with the same puts applied one at a time."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.bulk_insert import PutRow
from pyetcd.state.mvcc.key_tree import MAX_LEAF_KEYS
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.mvcc.store import Store

NAMES = [b"%c%02d" % (letter, number) for letter in b"abc" for number in range(40)]
ROWS = st.lists(st.tuples(st.sampled_from(NAMES), st.sampled_from((b"", b"v", b"v" * 200)), st.integers(0, 1)))
PUTS = st.one_of(ROWS, ROWS.map(sorted), st.integers(0, 80).map(lambda at: [(n, b"run", 0) for n in NAMES[at:]]))


def put(store: Store, rows: list[PutRow], *, together: bool) -> list[tuple[object, ...]]:
    txn = store.begin()
    if together:
        txn.put_all(rows)
    else:
        for row in rows:
            txn.put(*row)
    return [(each.deleted, each.key, each.kv, each.prev, each.created) for each in txn.end()]


@given(st.lists(st.tuples(PUTS, st.sampled_from(NAMES)), min_size=1, max_size=4))
def test_batched_puts_give_the_same_result_as_individual_puts(transactions: list[tuple[list[PutRow], bytes]]) -> None:
    one, other = Store(MemoryBackend()), Store(MemoryBackend())
    for rows, deleted in transactions:
        assert put(one, rows, together=False) == put(other, rows, together=True)
        for store in (one, other):
            store.delete_range(deleted, deleted + b"0")
            store.backend.commit()
        assert one.revision == other.revision
    other.check()
    assert one.backend.scan(Bucket.KEY, b"", None) == other.backend.scan(Bucket.KEY, b"", None)
    assert (one.history.changed_revs, one.history.changed_keys) == (
        other.history.changed_revs,
        other.history.changed_keys,
    )


def test_index_stays_valid_when_batched_puts_split_btree_leaves() -> None:
    store = Store(MemoryBackend())
    names = [b"%05d" % number for number in range(5 * MAX_LEAF_KEYS)]
    for part in (names[::2], names[1::2]):
        put(store, [(name, b"", 0) for name in part], together=True)
    for at in range(0, 5 * MAX_LEAF_KEYS, 500):
        put(store, [(b"%05d/%03d" % (at, number), b"", 0) for number in range(1000)], together=True)
    store.backend.commit()
    store.check()
