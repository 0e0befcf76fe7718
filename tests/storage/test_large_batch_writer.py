"""Revisions that are written before their commit take effect atomically, even after a crash."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.revision import main_key, tombstone_keys
from pyetcd.storage.rocksdb_backend import RocksBackend

KEY, META = Bucket.KEY, Bucket.META
BEFORE = [(main_key(main), b"%d" % main) for main in (2, 3)]
KEYS = tombstone_keys(4, 0, 30)
VALUES = [b"t%d" % at for at in range(30)]


def opened(path: Path) -> RocksBackend:
    return RocksBackend(str(path))


@pytest.fixture
def backend(tmp_path: Path) -> RocksBackend:
    backend = opened(tmp_path)
    backend.put_all(KEY, *zip(*BEFORE, strict=True))  # type: ignore[arg-type]
    backend.commit()
    return backend


def shown(backend: RocksBackend) -> list[tuple[bytes, bytes]]:
    """Return the rows of the bucket, and check that every read method returns the same rows."""
    rows = backend.scan(KEY, b"", None)
    assert rows == list(backend.snapshot().rows("key"))
    skip, columns = backend.columns(KEY, 7)
    assert rows == [(key[skip:], value) for keys, values in columns for key, value in zip(keys, values, strict=True)]
    return rows


def test_staged_writes_are_invisible_until_the_commit(backend: RocksBackend) -> None:
    early, size = backend.begin_staged_batch(main_key(4)), backend.size_in_use()
    for at in range(0, 30, 10):
        early.put_all(KEY, KEYS[at : at + 10], VALUES[at : at + 10])
        assert early.get(KEY, KEYS[at]) == VALUES[at]
        assert early.write()
        backend.put(META, b"else", b"%d" % at)
        backend.commit()
        assert shown(backend) == BEFORE and early.get(KEY, KEYS[at]) == VALUES[at]
    early.put(KEY, main_key(4), b"last")
    early.publish()
    backend.commit()
    assert shown(backend) == [*BEFORE, *sorted([*zip(KEYS, VALUES, strict=True), (main_key(4), b"last")])]
    assert backend.size_in_use() >= size
    backend.abandon()


@pytest.mark.parametrize("flushed", [0, 1, 2, 3])
def test_crash_before_the_commit_discards_all_staged_writes(
    backend: RocksBackend, tmp_path: Path, flushed: int
) -> None:
    """The result does not depend on when the memtables were flushed."""
    backend.flush()
    early = backend.begin_staged_batch(main_key(4))
    for at in range(3):
        early.put_all(KEY, KEYS[at * 10 : at * 10 + 10], VALUES[at * 10 : at * 10 + 10])
        assert early.write()
        if at < flushed:
            backend.flush()
    backend.abandon()
    looked_at = RocksBackend(str(tmp_path), read_only=True)
    assert looked_at.scan(KEY, b"", None) == BEFORE
    looked_at.abandon()
    again = opened(tmp_path)
    assert shown(again) == BEFORE
    early = again.begin_staged_batch(main_key(4))
    early.put_all(KEY, KEYS[:5], VALUES[:5])
    assert early.write()
    early.publish()
    again.close()
    last = opened(tmp_path)
    assert shown(last) == [*BEFORE, *zip(KEYS[:5], VALUES[:5], strict=True)]
    last.abandon()


def test_commit_writes_all_rows_of_a_large_batch_even_if_staging_them_on_disk_failed(
    backend: RocksBackend, monkeypatch: pytest.MonkeyPatch
) -> None:
    def full(rows: object) -> bool:
        refused.append(rows)
        raise OSError("no space left on device")

    refused: list[object] = []
    monkeypatch.setattr(backend, "write_staged", full)
    early = backend.begin_staged_batch(main_key(4))
    early.put_all(KEY, KEYS[:5], VALUES[:5])
    assert early.write()
    early.put_all(KEY, KEYS[5:], VALUES[5:])
    assert early.write() and early.get(KEY, KEYS[0]) == VALUES[0]
    assert len(refused) == 1
    early.publish()
    backend.commit()
    assert shown(backend) == [*BEFORE, *zip(KEYS, VALUES, strict=True)]
    backend.abandon()
