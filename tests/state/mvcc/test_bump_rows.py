"""The empty rows of repeated restores are versions of one key. test_snapshot_against_etcd.py compares with etcd."""

import google_crc32c
import pytest

from pyetcd.state.mvcc import MemoryBackend, Store
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.compaction import FINISHED, SCHEDULED
from pyetcd.state.mvcc.revision import main_key

NEWEST_ROW_HASH = google_crc32c.value(b"key" + main_key(300))


def restored_three_times(*markers):
    store = Store(MemoryBackend())
    for revision in (100, 200, 300):
        store.backend.put(Bucket.KEY, main_key(revision), b"")
    for marker in markers:
        store.backend.put(Bucket.META, marker, main_key(300))
    store.load()
    return store


def test_hash_has_only_the_newest_row_at_every_step_of_the_startup_compaction():
    store = restored_three_times(SCHEDULED)
    while store.compaction:
        assert store.hash_kv(0).hash == NEWEST_ROW_HASH
        store.compaction.step(1)
    assert store.backend.scan(Bucket.KEY, b"", None) == [(main_key(300), b"")]
    store.check()


@pytest.mark.parametrize("is_installed", [False, True], ids=["opened", "from the leader"])
def test_rows_that_an_earlier_version_kept_are_not_hashed_and_go_with_the_next_compaction(is_installed):
    store = loaded = restored_three_times(SCHEDULED, FINISHED)
    if is_installed:
        store = Store(loaded.backend)
        store.replace_contents(loaded)
    assert store.hash_kv(0).hash == NEWEST_ROW_HASH
    store.put(b"a", b"1")
    before, compaction = store.hash_kv(0), store.compact(301)
    while not compaction.step():
        pass
    assert compaction.hash == before and compaction.deleted == 2
    store.check()
