"""After any byte of a RocksDB table is flipped, every reader returns correct data or raises DamagedState."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random
from typing import Any

import pytest

from pyetcd.errors import DamagedState, DiskFailure, EtcdError
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.hashes import hash_buckets
from pyetcd.state.mvcc.range_types import Query
from pyetcd.state.mvcc.revision import main_key
from pyetcd.state.mvcc.store import Store
from pyetcd.state.mvcc.value_cache import ValueCache
from pyetcd.storage.rocksdb_backend import RocksBackend

KEYS, ROUNDS, VALUE = 30, 40, 300  # about twenty blocks
REVISIONS = KEYS * ROUNDS
READERS: dict[str, Callable[[Store, RocksBackend], Any]] = {
    "get": lambda store, backend: [backend.get(Bucket.KEY, main_key(n)) for n in range(2, REVISIONS + 2)],
    "scan": lambda store, backend: backend.scan(Bucket.KEY, b"", None),
    "pages": lambda store, backend: list(pages(backend)),
    "columns": lambda store, backend: [rows for rows in backend.columns(Bucket.KEY, 100)[1]],
    "snapshot": lambda store, backend: list(backend.snapshot().rows(Bucket.KEY)),
    "old range": lambda store, backend: [
        store.range(Query(b"k", b"l", revision=n)).kvs.join() for n in range(2, REVISIONS, KEYS)
    ],
    "stream": lambda store, backend: store.stream(Query(b"k", b"l", revision=REVISIONS // 2)).next(0),
    "history": lambda store, backend: [
        (revision, change.kv, change.prev)
        for revision, changes in store.changes(2, REVISIONS + 2, REVISIONS)
        for change in changes
    ],
    "hash of a revision": lambda store, backend: store.hash_kv(0),
    "hash of everything": lambda store, backend: list(hash_buckets(lambda: backend.snapshot().rows)),
}


def pages(backend: RocksBackend) -> Iterator[tuple[bytes, bytes]]:
    """Read in bounded batches as a compaction does. Each batch starts after the last row of the previous batch."""
    start = b""
    while rows := backend.scan(Bucket.KEY, start, None, 64):
        yield from rows
        start = rows[-1][0] + b"\0"


@pytest.fixture(scope="module")
def good(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a database with one table, in which every key was overwritten many times."""
    path = tmp_path_factory.mktemp("good")
    backend, random = RocksBackend(str(path)), Random(1)
    store = Store(backend, ValueCache(0))
    for n in range(REVISIONS):
        store.put(b"k%03d" % (n % KEYS), random.randbytes(VALUE))
    backend.close()
    return path


def table_of(path: Path) -> Path:
    [table] = path.glob("*.sst")
    return table


def loaded(path: Path, damaged: Callable[[DamagedState], object] = lambda error: None) -> tuple[Store, RocksBackend]:
    """Load a store while the tables are intact, so that only later reads encounter the corruption."""
    backend = RocksBackend(str(path), damaged)
    store = Store(backend, ValueCache(0))
    store.load()
    return store, backend


def flip(table: Path, at: int) -> None:
    with table.open("r+b") as file:
        file.seek(at)
        [byte] = file.read(1)
        file.seek(at)
        file.write(bytes((byte ^ 0xFF,)))


@pytest.fixture(scope="module")
def answers(good: Path) -> dict[str, Any]:
    store, backend = loaded(good)
    found = {name: reader(store, backend) for name, reader in READERS.items()}
    backend.abandon()
    return found


def places(size: int) -> list[int]:
    """Return offsets in every second data block, and closely spaced offsets in the index, properties and footer."""
    return [*range(40, size - 3000, 32_000), *range(size - 2600, size, 130)]


@pytest.mark.all
@pytest.mark.parametrize("reader", READERS)
def test_reading_an_sst_file_with_a_corrupt_byte_either_fails_or_returns_the_correct_data(
    good: Path, answers: dict[str, Any], tmp_path: Path, reader: str
) -> None:
    blocks = table_of(good).stat().st_size - 3000
    for at in places(table_of(good).stat().st_size):
        path = tmp_path / str(at)
        shutil.copytree(good, path)
        flip(table_of(path), at)
        told: list[DamagedState] = []
        try:
            backend = RocksBackend(str(path), told.append)
        except DiskFailure:  # the corruption was detected immediately
            assert at > blocks
            continue
        store = Store(backend, ValueCache(0))
        index, whole = loaded(good)
        whole.abandon()
        store.live, store.history, store.revision = index.live, index.history, index.revision
        store.values.replace_contents(index.values)
        try:
            assert READERS[reader](store, backend) == answers[reader], at
            assert at > blocks or reader == "stream", "corruption in a data block was not detected"
        except DamagedState as error:
            assert told and table_of(path).name in str(error) and "checksum" in str(error)
        backend.abandon()


def test_loading_a_corrupt_sst_file_raises_a_corruption_error(good: Path, tmp_path: Path) -> None:
    shutil.copytree(good, path := tmp_path / "state")
    flip(table_of(path), 200_000)
    with pytest.raises(DamagedState, match=r"cannot read the database in .* offset"):
        loaded(path)


def test_compaction_stops_at_a_corrupt_block_without_skipping_it(good: Path, tmp_path: Path) -> None:
    shutil.copytree(good, path := tmp_path / "state")
    index, whole = loaded(path)
    whole.abandon()
    flip(table_of(path), 200_000)
    backend = RocksBackend(str(path))
    index.backend = backend
    compaction = index.compact(REVISIONS)
    with pytest.raises(DamagedState):
        while not compaction.step(100):
            pass
    assert not compaction.done and index.compaction is compaction and 0 < compaction.deleted < REVISIONS - KEYS
    with pytest.raises(DamagedState):
        compaction.step(100)
    backend.abandon()


def test_defragmentation_fails_on_a_corrupt_sst_file_and_later_writes_are_rejected(good: Path, tmp_path: Path) -> None:
    shutil.copytree(good, path := tmp_path / "state")
    flip(table_of(path), 200_000)
    backend = RocksBackend(str(path))
    for n in (2, REVISIONS):  # forces RocksDB to merge both tables
        backend.delete(Bucket.KEY, main_key(n))
    backend.commit()
    with pytest.raises(DamagedState, match="checksum mismatch"):
        backend.compact_files()
    backend.put(Bucket.META, b"n", b"1")
    with pytest.raises(DiskFailure, match="cannot write to the database"):
        backend.commit()
    with pytest.raises(DiskFailure):
        backend.close()


def test_reading_a_revision_lost_to_corruption_raises_an_error_that_names_the_revision(tmp_path: Path) -> None:
    backend = RocksBackend(str(tmp_path))
    store = Store(backend, ValueCache(0))
    store.put(b"k", b"1")
    store.put(b"k", b"2")
    backend.delete(Bucket.KEY, main_key(2))
    with pytest.raises(EtcdError, match=r"revision 2\.0"):
        store.range(Query(b"k", revision=2))
    backend.abandon()
