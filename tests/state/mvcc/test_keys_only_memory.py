"""A keys-only range at an old revision holds only a few values at a time."""

import tracemalloc

import pytest

from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.mvcc.range import RangeStreamCursor
from pyetcd.state.mvcc.range_types import Query
from pyetcd.state.mvcc.store import Store

KEYS, VALUE = 200, bytes(200_000)


def unary(store, query):
    return store.range(query).count


def streamed(store, query):
    return len(RangeStreamCursor(store, query).next(0)[0])


@pytest.mark.parametrize(
    ("read", "options"), [(unary, {}), (unary, {"order": 2, "target": 3}), (unary, {"min_mod": 1}), (streamed, {})]
)
def test_keys_only_range_of_an_old_revision_does_not_accumulate_values(read, options):
    store = Store(MemoryBackend())
    for number in range(KEYS):
        store.put(b"k%d" % number, VALUE)
    query = Query(b"k", b"l", revision=store.revision, keys_only=True, **options)
    store.delete_range(b"k", b"l")
    tracemalloc.start()
    try:
        assert read(store, query) == KEYS
        assert tracemalloc.get_traced_memory()[1] < KEYS * len(VALUE) / 4
    finally:
        tracemalloc.stop()
