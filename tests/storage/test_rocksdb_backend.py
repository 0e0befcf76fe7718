"""RocksBackend is compared with the in-memory backend, and is tested across restarts and crashes."""

from __future__ import annotations

import os
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from random import Random

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, rule
from rocksdict import Options

from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.storage import rocksdb_backend
from pyetcd.storage.bbolt_size_estimate import PAGE, SizeEstimate
from pyetcd.storage.rocksdb_backend import RocksBackend
from pyetcd.storage.rocksdb_options import options
from tests.clusters.cluster import eventually
from tests.examples import examples

buckets = st.sampled_from([Bucket.KEY, Bucket.META, Bucket.LEASE, Bucket.MEMBERS_REMOVED])
keys = st.binary(max_size=2) | st.sampled_from([b"\x00", b"\xff", b"\xff\xff"])


class RocksTwin(RuleBasedStateMachine):
    """Runs every operation of the Backend protocol on both backends, and compares the results."""

    def __init__(self) -> None:
        super().__init__()
        self.path = tempfile.mkdtemp(prefix="rocks-twin-")
        self.rocks = RocksBackend(self.path)
        self.twin = MemoryBackend()

    @rule(bucket=buckets, key=keys, value=st.binary(max_size=20))
    def put(self, bucket: Bucket, key: bytes, value: bytes) -> None:
        self.rocks.put(bucket, key, value)
        self.twin.put(bucket, key, value)

    @rule(bucket=buckets, rows=st.dictionaries(keys, st.binary(max_size=20), max_size=4))
    def put_all(self, bucket: Bucket, rows: dict[bytes, bytes]) -> None:
        for backend in (self.rocks, self.twin):
            backend.put_all(bucket, list(rows), list(rows.values()))

    @rule(bucket=buckets, key=keys)
    def delete(self, bucket: Bucket, key: bytes) -> None:
        self.rocks.delete(bucket, key)
        self.twin.delete(bucket, key)

    @rule()
    def commit(self) -> None:
        self.rocks.commit()
        self.twin.commit()

    @rule()
    def commit_eventually(self) -> None:
        self.rocks.commit_eventually()
        self.twin.commit_eventually()

    @rule()
    def restart(self) -> None:
        self.rocks.close()
        self.twin.commit()
        self.rocks = RocksBackend(self.path)

    @rule(bucket=buckets, key=keys)
    def get(self, bucket: Bucket, key: bytes) -> None:
        assert self.rocks.get(bucket, key) == self.twin.get(bucket, key)

    @rule(bucket=buckets, wanted=st.lists(keys, max_size=5))
    def get_all(self, bucket: Bucket, wanted: list[bytes]) -> None:
        assert self.rocks.get_all(bucket, wanted) == self.twin.get_all(bucket, wanted)

    @rule(bucket=buckets, start=keys, end=st.none() | keys, limit=st.integers(0, 4))
    def scan(self, bucket: Bucket, start: bytes, end: bytes | None, limit: int) -> None:
        assert self.rocks.scan(bucket, start, end, limit) == self.twin.scan(bucket, start, end, limit)

    @rule(bucket=buckets, start=keys, end=st.none() | keys, limit=st.integers(1, 4))
    def batches(self, bucket: Bucket, start: bytes, end: bytes | None, limit: int) -> None:
        found, following = [], start
        while following is not None:
            rows, following = self.rocks.batch(bucket, following, end, limit)
            assert len(rows) <= limit
            found += rows
        assert found == self.twin.scan(bucket, start, end)

    def teardown(self) -> None:
        for bucket in Bucket:
            assert self.rocks.scan(bucket, b"", None) == self.twin.scan(bucket, b"", None)
        self.rocks.close()
        shutil.rmtree(self.path)


RocksTwin.TestCase.settings = settings(max_examples=examples(60), stateful_step_count=30, deadline=None)
TestRocksTwin = RocksTwin.TestCase

WRITER = """
import sys
from random import Random
from threading import Thread
from pyetcd.storage.rocksdb_backend import RocksBackend
from pyetcd.state.mvcc.backend import Bucket
backend, random = RocksBackend(sys.argv[1]), Random(int(sys.argv[2]))
first = int.from_bytes(backend.get(Bucket.META, b"n") or b"", "big") + 1
for n in range(first, first + 1_000_000):
    for bucket in (Bucket.KEY, Bucket.LEASE, Bucket.MEMBERS_REMOVED):
        backend.put(bucket, n.to_bytes(8, "big"), b"%d" % n * random.randrange(200))
    if n > 10:
        backend.delete(Bucket.LEASE, (n - 10).to_bytes(8, "big"))
    backend.put(Bucket.META, b"n", n.to_bytes(8, "big"))
    backend.commit()
    if random.random() < 0.002:
        flushed = n
        def flush(n=n):
            backend.flush()
            sys.stdout.write("%d\\n" % n)
            sys.stdout.flush()
        thread = Thread(target=flush)
        thread.start()
        if random.random() < 0.5:
            thread.join()
"""


def kill_while_writing(path: Path, seed: int) -> int:
    """Kill the writer at a random time after a few flushes. Return the latest commit that it reported as flushed."""
    random = Random(seed)
    process = subprocess.Popen([sys.executable, "-c", WRITER, str(path), str(seed)], stdout=subprocess.PIPE, text=True)
    assert process.stdout is not None
    flushed = [int(process.stdout.readline()) for _ in range(random.randrange(1, 4))]
    try:
        process.wait(random.random() * 0.05)
    except subprocess.TimeoutExpired:
        process.kill()
    rest = process.stdout.read().split()
    assert process.wait() == -signal.SIGKILL
    return max(flushed + [int(n) for n in rest])


@pytest.mark.all
def test_sigkill_leaves_the_database_at_a_commit_boundary(tmp_path: Path) -> None:
    for seed in range(10):
        flushed = kill_while_writing(tmp_path / "state", seed)
        backend = RocksBackend(str(tmp_path / "state"))
        last = int.from_bytes(backend.get(Bucket.META, b"n") or b"", "big")
        assert last >= flushed
        everything = [n.to_bytes(8, "big") for n in range(1, last + 1)]
        expected = {Bucket.KEY: everything, Bucket.MEMBERS_REMOVED: everything, Bucket.LEASE: everything[-10:]}
        for bucket, kept in expected.items():
            assert [key for key, _ in backend.scan(bucket, b"", None)] == kept, (seed, bucket)
        backend.abandon()


def test_crash_loses_only_unflushed_commits(tmp_path: Path) -> None:
    """RocksDB's own WAL must be disabled. Otherwise every commit would be written twice."""
    backend = RocksBackend(str(tmp_path))
    backend.put(Bucket.KEY, b"a", b"1")
    backend.commit()
    backend.flush()
    backend.put(Bucket.KEY, b"b", b"2")
    backend.commit()
    logs = [file for file in tmp_path.iterdir() if file.suffix == ".log"]
    assert sum(file.stat().st_size for file in logs) == 0
    copy = tmp_path.with_name("copy")
    shutil.copytree(tmp_path, copy)
    backend.close()
    crashed = RocksBackend(str(copy))
    assert crashed.scan(Bucket.KEY, b"", None) == [(b"a", b"1")]
    crashed.close()


FULL_DISK = """
import resource, signal, sys
from pyetcd.storage.rocksdb_backend import RocksBackend
from pyetcd.errors import DiskFailure
from pyetcd.state.mvcc.backend import Bucket
signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
resource.setrlimit(resource.RLIMIT_FSIZE, (1 << 20, 1 << 20))
backend = RocksBackend(sys.argv[1])
backend.put(Bucket.META, b"n", b"before")
backend.commit()
backend.flush()
backend.put(Bucket.KEY, b"big", bytes(range(256)) * 8192)
backend.put(Bucket.META, b"n", b"after")
backend.commit()
for attempt in range(2):
    try:
        backend.flush()
    except DiskFailure as error:
        print("refused:", error)
try:
    backend.put(Bucket.META, b"n", b"later")
    backend.commit()
except DiskFailure as error:
    print("refused:", error)
"""


def test_database_rejects_all_further_writes_after_a_write_fails_on_a_full_disk(tmp_path: Path) -> None:
    assert resource.RLIMIT_FSIZE
    run = subprocess.run(
        [sys.executable, "-c", FULL_DISK, str(tmp_path)], capture_output=True, text=True, timeout=60, check=False
    )
    assert run.stdout.count("refused: cannot") == 3, run.stdout + run.stderr
    backend = RocksBackend(str(tmp_path))
    assert backend.get(Bucket.META, b"n") == b"before" and backend.get(Bucket.KEY, b"big") is None
    backend.close()


def test_database_size_is_counted_in_pages_and_survives_a_restart(tmp_path: Path) -> None:
    backend = RocksBackend(str(tmp_path))
    assert (backend.size(), backend.size_in_use()) == (20480, 16384), "the sizes must match a new etcd 3.7.1 server"
    for n in range(100):
        backend.put(Bucket.KEY, n.to_bytes(17, "big"), b"x" * 1000)
    backend.commit()
    grown = backend.size()
    assert grown == backend.size_in_use() + PAGE and 25 * PAGE < grown <= 40 * PAGE
    for n in range(90):
        backend.delete(Bucket.KEY, n.to_bytes(17, "big"))
    backend.commit()
    backend.close()
    backend = RocksBackend(str(tmp_path))
    assert backend.size() == grown and backend.size_in_use() < 10 * PAGE
    backend.compact_files()
    assert backend.size() == backend.size_in_use() + PAGE and backend.size_on_disk() < 20 * PAGE
    assert len(backend.scan(Bucket.KEY, b"", None)) == 10
    backend.close()


def test_defragmentation_frees_the_rows_that_a_view_kept_during_an_earlier_one(tmp_path: Path) -> None:
    backend, rows = RocksBackend(str(tmp_path)), [n.to_bytes(17, "big") for n in range(100)]
    for row in rows:
        backend.put(Bucket.KEY, row, Random(row).randbytes(10_000))
    backend.commit()
    view = backend.view()
    for row in rows:
        backend.delete(Bucket.KEY, row)
    backend.commit()
    backend.compact_files()
    del view
    backend.compact_files()
    size = backend.size_on_disk()
    backend.close()
    assert size < 20 * PAGE


def test_deleting_rows_reduces_the_reported_database_size_in_use(tmp_path: Path) -> None:
    backend = RocksBackend(str(tmp_path))
    empty = backend.size_in_use()
    for n in range(1000):
        backend.put(Bucket.KEY, n.to_bytes(17, "big"), b"x" * n)
    assert backend.size_in_use() > empty
    backend.delete_revisions({key: len(value) for key, value in backend.scan(Bucket.KEY, b"", None)})
    assert backend.size_in_use() == empty and backend.scan(Bucket.KEY, b"", None) == []
    backend.close()


def test_serializing_and_deserializing_the_database_size_estimate_preserves_its_values() -> None:
    account = SizeEstimate(12345, 99 * PAGE)
    again = SizeEstimate.decode(account.encode())
    assert (again.bytes, again.high_water) == (12345, 99 * PAGE)
    assert SizeEstimate.decode(b"").bytes == 0


def test_database_directory_is_accessible_only_to_its_owner(tmp_path: Path) -> None:
    path = tmp_path / "made"
    RocksBackend(str(path)).close()
    assert os.stat(path).st_mode & 0o777 == 0o700


def test_opening_a_database_twice_fails(tmp_path: Path) -> None:
    from pyetcd.errors import DiskFailure

    backend = RocksBackend(str(tmp_path))
    with pytest.raises(DiskFailure, match="cannot open the database"):
        RocksBackend(str(tmp_path))
    backend.close()


def test_reopened_database_uses_the_configured_options_instead_of_the_stored_options(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """RocksDB stores the options of the first start, without the cache, and would otherwise reuse them."""
    for size in (32 << 20, 32 << 20, 8 << 20):

        def chosen(size: int = size) -> Options:
            ours = options()
            ours.set_write_buffer_size(size)
            return ours

        monkeypatch.setattr(rocksdb_backend, "options", chosen)
        backend = RocksBackend(str(tmp_path))
        assert backend._db.property_value("rocksdb.block-cache-capacity") == str(16 << 20)
        backend.close()
        newest = max(tmp_path.glob("OPTIONS-*"), key=lambda each: int(each.name.split("-")[1]))
        assert f"\n  write_buffer_size={size}\n" in newest.read_text()


@pytest.mark.parametrize(("value_size", "commits", "writes"), [(100, 640, 10), (300_000, 5, 5)])
def test_rocksdb_backend_batches_small_commits_but_writes_large_commits_immediately(
    tmp_path, value_size, commits, writes
):
    backend = RocksBackend(str(tmp_path))
    for number in range(commits):
        backend.put(Bucket.KEY, b"%08d" % number, bytes(value_size))
        backend.commit_eventually()
        assert backend.size() > backend.size_in_use()
    assert backend.commit_timings.count == writes
    backend.abandon()


def test_defragmentation_needs_no_space_for_unflushed_values_that_were_deleted(tmp_path, monkeypatch):
    backend = RocksBackend(str(tmp_path))
    monkeypatch.setattr(os, "statvfs", lambda _: os.statvfs_result((1024, 1024, 9000, 500, 500, 0, 0, 0, 0, 255)))
    backend.put(Bucket.KEY, b"a", bytes(2 << 20))
    backend.commit()
    with pytest.raises(rocksdb_backend.DefragmentationFailed, match="no space left on device"):
        backend.compact_files()
    backend.delete(Bucket.KEY, b"a")
    backend.commit()
    backend.compact_files()
    assert backend.size_on_disk() < 500 << 10
    backend.close()


@pytest.mark.parametrize("is_flushed", [False, True])
def test_defragmentation_needs_room_for_unflushed_rows_twice_and_writes_nothing_without_it(
    tmp_path, monkeypatch, is_flushed
):
    backend = RocksBackend(str(tmp_path))
    monkeypatch.setattr(os, "statvfs", lambda _: os.statvfs_result((1024, 1024, 9000, 3000, 3000, 0, 0, 0, 0, 255)))
    backend.put(Bucket.KEY, b"a", bytes(2 << 20))
    backend.commit()
    if is_flushed:
        backend.flush()
    backend.put(Bucket.KEY, b"b", bytes(2 << 20))
    backend.commit()
    backend.delete(Bucket.KEY, b"b")
    backend.commit()
    if is_flushed:
        backend.compact_files()
    else:
        with pytest.raises(rocksdb_backend.DefragmentationFailed, match="no space left on device"):
            backend.compact_files()
    assert backend.size_on_disk() >> 20 == (2 if is_flushed else 0)
    backend.close()


def test_defragmentation_needs_room_only_once_for_rows_that_rocksdb_flushed_by_itself(tmp_path, monkeypatch):
    monkeypatch.setattr("pyetcd.storage.rocksdb_options._MEMTABLE", 4 << 20)
    backend = RocksBackend(str(tmp_path))
    monkeypatch.setattr(os, "statvfs", lambda _: os.statvfs_result((1024, 1024, 90000, 7000, 7000, 0, 0, 0, 0, 255)))
    for key, size in ((b"a", 6 << 20), (b"b", 2 << 20)):
        backend.put(Bucket.KEY, key, bytes(size))
        backend.commit()
    backend.delete(Bucket.KEY, b"b")
    backend.commit()
    eventually(lambda: not backend._db.property_int_value("rocksdb.num-immutable-mem-table"))
    backend.compact_files()
    assert backend.size_on_disk() < 7000 << 10
    backend.close()
