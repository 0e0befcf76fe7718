"""A disk that does not keep up with RocksDB is detected, and shows in the commit durations."""

from types import SimpleNamespace

import pytest

from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage import rocksdb_stalls
from pyetcd.storage.rocksdb_backend import RocksBackend

FULL = {"num-immutable-mem-table": 2, "cur-size-active-mem-table": 9 << 20}


@pytest.mark.parametrize(
    ("properties", "must_wait"),
    [
        (FULL, True),
        (FULL | {"num-immutable-mem-table": 1}, False),
        (FULL | {"cur-size-active-mem-table": 1}, False),
        (FULL | {"background-errors": 1}, False),
        ({"is-write-stopped": 1}, True),
        ({"actual-delayed-write-rate": 16 << 20}, True),
    ],
)
def test_writes_wait_only_if_rocksdb_could_block_them(tmp_path, properties, must_wait):
    backend = RocksBackend(str(tmp_path))

    def value(name):
        assert backend._db.property_int_value(name) is not None
        return properties.get(name.removeprefix("rocksdb."), 0)

    assert rocksdb_stalls.writes_must_wait(SimpleNamespace(property_int_value=value)) == must_wait
    backend.close()


@pytest.mark.parametrize(("flush_seconds", "total"), [(0.5, 0), (8, 16)])
def test_commit_counts_as_slow_only_during_a_slow_flush(monkeypatch, flush_seconds, total):
    now = [0]
    monkeypatch.setattr(rocksdb_stalls, "perf_counter", lambda: now[0])
    timer = rocksdb_stalls.CommitTimer()
    flush = timer.begin_flush()
    now[0] = flush_seconds
    timer.committed(now[0])
    timer.end_flush(flush)
    timer.committed(now[0])
    assert timer.timings.total == total


def test_frozen_backend_does_not_store_its_pending_changes_when_it_is_closed(tmp_path):
    backend = RocksBackend(str(tmp_path))
    backend.put(Bucket.META, b"half", b"of an entry")
    backend.freeze()
    backend.close()
    backend = RocksBackend(str(tmp_path))
    assert backend.get(Bucket.META, b"half") is None
    backend.close()
