"""The spool merges waiting change files, and loses or repeats no block if an upload is interrupted."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest
from pyetcd.backup.archive import Archive
from pyetcd.backup.gaps import find_gaps
from pyetcd.backup.recording import merge_change_files
from pyetcd.backup.recording.buffer import ChangeBuffer
from pyetcd.backup.recording.change_file_writer import ChangeFileWriter
from pyetcd.backup.storage import upload_batches
from pyetcd.backup.storage.archive_metadata import create_cipher, require_metadata
from pyetcd.backup.storage.directory import DirectoryStorage
from pyetcd.backup.storage.encrypted import with_decryption
from pyetcd.backup.storage.spool import Spool
from pyetcd.backup.storage.spool_directory import SpoolDirectory

from tests.backup.archiver import KEY
from tests.backup.recorded import Recording, Source
from tests.backup.restored_data import restored_keys


class Store(DirectoryStorage):
    """Calls ``before`` and ``after`` with the size of each upload."""

    before: Callable[[int], object] = int
    after: Callable[[int], object] = int

    def write(self, name: str, data: bytes) -> None:
        self.before(len(data))
        super().write(name, data)
        self.after(len(data))

    def move_in(self, file: Path, name: str) -> None:
        self.write(name, file.read_bytes())
        file.unlink()


class Backup(Recording):
    """A recording that writes through a spool, and has uploaded its first change file."""

    def __init__(self, folder: Path, key: bytes = b"") -> None:
        super().__init__(Source(), folder / "archive", key)
        self.key, self.store, self.local = key, Store(folder / "archive"), SpoolDirectory(folder / "spool")
        self.local.path.mkdir()
        self.restart()
        self.run(1)
        self.spool.upload_changes()

    def restart(self) -> None:
        cipher = create_cipher(self.store, require_metadata(self.store), self.key)
        self.spool = Spool(self.store, self.local, 1 << 30, cipher)
        self.writer.storage = with_decryption(self.spool, self.key, self.local)

    def run(self, seconds: int, size: int = 1) -> None:
        for _ in range(seconds):
            self.second((b"a", Random(self.source.now).randbytes(size)))

    def assert_complete(self) -> None:
        self.spool.upload_changes()
        archive, last = Archive(self.storage), self.source.revision
        blocks = [block for file in archive.catalog.changes for _, block in archive.read_blocks(file)]
        assert [each for block in blocks for each in range(block.first, block.last + 1)] == list(range(2, last + 1))
        assert restored_keys(archive, last) == self.source.states[last]
        assert not self.spool.waiting_bytes and not self.local.queued_sizes()


def time_out(_: object) -> None:
    raise TimeoutError


@pytest.mark.parametrize("key", [b"", KEY], ids=["plain", "encrypted"])
def test_backlog_shrinks_if_each_upload_takes_three_seconds(tmp_path: Path, key: bytes) -> None:
    backup = Backup(tmp_path, key)
    backup.run(30)
    backup.store.before = lambda _: backup.run(3)
    backup.spool.upload_changes()
    assert len(backup.local.queued_sizes()) == 3
    del backup.store.before
    backup.assert_complete()


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("step", ["before", "after", "while deleting"])
def test_each_block_is_archived_once_after_an_interrupted_upload(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, step: str, restarts: bool
) -> None:
    backup = Backup(tmp_path)
    backup.run(1)
    backup.spool.upload_changes()
    backup.run(8)
    backup.spool.mark_queued_until(backup.source.now)
    with monkeypatch.context() as patch, pytest.raises(TimeoutError):
        if step == "while deleting":
            patch.setattr(backup.local, "remove", lambda name: time_out((backup.local.path / name).unlink()))
        else:
            patch.setattr(backup.store, step, time_out)
        backup.spool.upload_changes()
    assert backup.spool.safe_until == 0
    monkeypatch.setattr(merge_change_files, "MAX_FILES", 2)
    merge_change_files.merge_small_files(backup.storage)
    backup.run(4)
    if restarts:
        backup.restart()
    backup.assert_complete()


def test_stale_spool_replaces_no_file_of_the_process_that_took_over(tmp_path: Path) -> None:
    backup = Backup(tmp_path)
    other = ChangeBuffer(1, backup.buffer.last, backup.buffer.start_mark)
    for _ in range(3):
        backup.run(4)
        own, backup.buffer = backup.buffer, other
        backup.hear()
        backup.ask()
        ChangeFileWriter(backup.storage, lambda _: None).write(other)
        backup.buffer = own
    expected = Archive(backup.storage).catalog.changes
    backup.restart()
    backup.assert_complete()
    assert Archive(backup.storage).catalog.changes == expected


def test_merged_uploads_keep_the_gaps_and_stay_readable_for_a_resuming_backup(tmp_path: Path) -> None:
    backup = Backup(tmp_path)
    backup.run(3)
    backup.source.now += 60_000
    backup.run(4)
    for _ in range(3):
        backup.source.write([(b"missed", b"1")])
    backup.lose(backup.source.revision)
    backup.run(4)
    backup.compacted = 0
    backup.new_timeline(Source(now=backup.source.now), is_restored=True)
    backup.run(4)
    queued = Archive(backup.spool)
    contents = list(map(queued.read_verified, queued.catalog.changes))
    backup.spool.upload_changes()
    uploaded = Archive(backup.storage).catalog
    assert find_gaps(uploaded) == find_gaps(queued.catalog) and len(find_gaps(uploaded)) == 3
    assert len(uploaded.changes) == 8 and list(map(queued.read_verified, queued.catalog.changes)) == contents


def test_corrupt_spooled_file_is_uploaded_separately(tmp_path: Path) -> None:
    backup = Backup(tmp_path)
    backup.run(5)
    backup.local.write(sorted(backup.local.queued_sizes())[2], b"damaged")
    backup.spool.upload_changes()
    assert [each[1:3] for each in Archive(backup.storage).catalog.changes] == [(2, 2), (3, 4), (5, 5), (6, 7)]


def test_batches_shrink_if_large_uploads_time_out(tmp_path: Path) -> None:
    backup = Backup(tmp_path)
    backup.run(12, 50_000)
    backup.store.before = lambda size: size > 200_000 and time_out(size)
    for _ in range(12):
        with suppress(TimeoutError):
            backup.spool.upload_changes()
    backup.assert_complete()


def test_batches_grow_only_up_to_the_size_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in {"MIN_BYTES": 500, "INITIAL_BYTES": 500, "MAX_BYTES": 5000, "FAST_SECONDS": 1e9}.items():
        monkeypatch.setattr(upload_batches, name, value)
    backup, sizes = Backup(tmp_path), list[int]()
    backup.run(20, 1000)
    backup.store.before = sizes.append
    backup.assert_complete()
    assert 4000 < max(sizes) <= 5000
