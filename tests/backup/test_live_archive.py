"""Readers finish while the backup process merges and deletes the archive's files."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest
from pyetcd.backup.archive import MAX_ATTEMPTS, Archive, with_archive
from pyetcd.backup.errors import ArchiveFileMissing, BackupError, CorruptArchive
from pyetcd.backup.key_history import HistoryQuery, HistoryReader
from pyetcd.backup.key_index import build_index
from pyetcd.backup.recording import indexing, merge_change_files
from pyetcd.backup.recording.retention import apply_retention
from pyetcd.backup.storage.storage import Storage, StorageWrapper
from pyetcd.backup.storage.temp_snapshots import OpenFileCache
from pyetcd.backup.ui.archive_queries import ArchivePosition, ArchiveView

from pyetcd.cli.backup.check import command
from pyetcd.cli.backup.check.archive import restored_hash
from pyetcd.cli.main import main
from pyetcd.pb.backup_pb2 import SourceHash
from pyetcd.server.datadir.state_at_revision import key_rows
from tests.backup.archiver import KEY
from tests.backup.recorded import Recording, Source
from tests.backup.restored_data import restored_keys

SECONDS = 13
Check = Callable[[Storage], str]
plain_and_encrypted = pytest.mark.parametrize("recording", [b"", KEY], indirect=True, ids=["plain", "encrypted"])


class Observed(StorageWrapper):
    """Counts the reads of change files, and calls ``before_read`` with the number of each read."""

    def __init__(self, inner: Storage, before_read: Callable[[int], object] = int) -> None:
        super().__init__(inner)
        self.reads = Counter[str]()
        self._before_read = before_read

    def read(self, name: str) -> bytes:
        if name.startswith("changes_"):
            self.reads[name] += 1
            assert self.reads.total() < 500, "the reader does not end"
            self._before_read(self.reads.total())
        return super().read(name)


@pytest.fixture
def recording(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Recording:
    """Return a backup with indexes, a hash, and some files that hold only leases."""
    monkeypatch.setattr(merge_change_files, "MAX_FILES", 3)
    monkeypatch.setattr(indexing, "needs_index", lambda *_: True)
    made = Recording(Source(), tmp_path / "archive", getattr(request, "param", b""))
    for number in range(SECONDS):
        made.buffer.record_leases({number + 1: 60}, ())
        if number == SECONDS - 1:
            made.buffer.record_hash(
                SourceHash(revision=8, hash=restored_hash(Archive(made.storage), SourceHash(revision=8)))
            )
        made.second(*[(b"k%d" % number, b"v")] * (number % 4 != 2))
    indexing.add_indexes(made.storage, key_rows)
    made.stop()
    return made


@pytest.fixture
def check(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Check:
    def run(storage: Storage) -> str:
        monkeypatch.setattr(command, "open_storage", lambda _: storage)
        main(["backup", "check", str(storage)])
        return capsys.readouterr().out

    return run


def merge(recording: Recording) -> None:
    """Add a change, run one round of merging, and replace the indexes."""
    recording.second((b"new", b"v"))
    merge_change_files.merge_small_files(recording.storage)
    indexing.add_indexes(recording.storage, key_rows)


def expire(recording: Recording, seconds: int = 2) -> None:
    """Add some seconds to the archive, and let retention delete as many."""
    for _ in range(seconds):
        recording.second((b"new", b"v"))
    apply_retention(
        recording.storage,
        recording.source.now - SECONDS * 1000,
        0,
        recording.build_base,
    )


@plain_and_encrypted
def test_listed_files_have_the_same_contents_after_repeated_merges(recording: Recording) -> None:
    archive, view = Archive(recording.storage), ArchiveView(recording.storage, key_rows)
    files, revision = archive.catalog.changes, recording.source.revision
    index = build_index(archive, files[4], key_rows)

    def read() -> object:
        history = list(HistoryReader(archive, key_rows).changes(HistoryQuery()))
        return list(index.read_blocks(archive, [files[4].last])), list(map(archive.read_verified, files)), history

    expected = read()
    for _ in range(5):
        merge(recording)
        assert read() == expected
    assert not recording.storage.sizes().keys() & {each.name for each in files[1:]}
    assert restored_keys(archive, revision) == recording.source.states[revision]
    assert view.keyspace_at(ArchivePosition(1, revision)).keys == sorted(recording.source.states[revision])


def test_merged_file_is_downloaded_once_for_all_of_its_original_files(recording: Recording) -> None:
    archive = Archive(storage := Observed(recording.storage))
    merge(recording)
    merge(recording)
    for file in archive.catalog.changes:
        archive.verify(file)
    assert set(storage.reads.values()) == {1} and len(storage.reads) == 4


def test_corrupt_merged_file_is_reported_when_an_original_file_is_read(recording: Recording) -> None:
    archive = Archive(recording.storage)
    merge(recording)
    merge(recording)
    merged = Archive(recording.storage).catalog.changes[1]
    recording.storage.write(merged.name, recording.storage.read(merged.name)[:-1])
    with pytest.raises(CorruptArchive, match=merged.name):
        archive.verify(archive.catalog.changes[1])


def test_check_runs_once_while_files_are_merged_repeatedly(recording: Recording, check: Check) -> None:
    output = check(Observed(recording.storage, lambda _: merge(recording)))
    assert output.endswith("\nwhole\n") and output.count("1 snapshot") == 1 and "hashes of 1 restored" in output


@plain_and_encrypted
def test_check_runs_once_if_retention_interrupts_every_pass(recording: Recording, check: Check) -> None:
    output = check(Observed(recording.storage, lambda read: read % 8 == 1 and expire(recording)))
    assert output.endswith("\nwhole\n") and output.count("1 snapshot") == 1


def test_restore_has_the_right_keys_if_retention_interrupts_every_pass(recording: Recording) -> None:
    def restore(archive: Archive) -> bool:
        revision = archive.catalog.newest_position[1]
        return restored_keys(archive, revision) == recording.source.states[revision]

    assert with_archive(Observed(recording.storage, lambda read: read % 6 or expire(recording)), restore)


@pytest.mark.parametrize("at_read", [1, SECONDS + 1], ids=["while reading files", "while restoring"])
@pytest.mark.parametrize("number", [0, 1, 3, 6, -1], ids=["snapshot", "oldest", "only leases", "middle", "newest"])
def test_check_fails_if_a_file_is_lost_during_the_check(
    recording: Recording, check: Check, number: int, at_read: int
) -> None:
    lost = sorted(name for name in recording.storage.sizes() if name.startswith(("base_", "changes_")))[number]
    output = check(Observed(recording.storage, lambda read: read == at_read and recording.storage.remove(lost)))
    assert "is missing" in output and output.endswith("NOT whole\n")


def test_reader_stops_with_advice_if_retention_always_deletes_the_next_file(recording: Recording) -> None:
    storage = Observed(recording.storage, lambda _: expire(recording))
    with pytest.raises(BackupError, match="longer --retention"):
        with_archive(storage, lambda archive: archive.verify(archive.catalog.changes[0]))
    assert storage.reads.total() == MAX_ATTEMPTS


@pytest.mark.parametrize("wrap", [StorageWrapper, OpenFileCache])
def test_file_not_found_counts_as_a_missing_snapshot_only_if_the_snapshot_was_deleted(
    recording: Recording, wrap: type[StorageWrapper]
) -> None:
    archive = Archive(wrap(recording.storage))
    with pytest.raises(FileNotFoundError), archive.open_snapshot(archive.catalog.bases[0]) as path:
        path.with_name("other").read_bytes()
    with pytest.raises(ArchiveFileMissing), archive.open_snapshot(archive.catalog.bases[0]) as path:
        expire(recording)
        list(key_rows(path))
