"""Hashes are correct and compaction makes progress, however many compactions are queued."""

from __future__ import annotations

from pyetcd.state.mvcc import MemoryBackend, Store
from tests.state.mvcc.helpers import run_compaction

MANY = 3000  # exceeds Python's recursion limit


def test_hash_is_correct_with_thousands_of_queued_compactions() -> None:
    waiting, done = Store(MemoryBackend()), Store(MemoryBackend())
    for number in range(MANY):
        for store in (waiting, done):
            store.put(b"k%d" % (number % 10), b"")
    for revision in range(2, MANY):
        waiting.compact(revision)
    done.compact(MANY - 1)
    run_compaction(done)
    done.hashes.results.clear()
    assert waiting.hash_kv(0) == done.hash_kv(0)
    last = waiting.compaction
    assert last is not None
    last.step()
    assert not last.done
