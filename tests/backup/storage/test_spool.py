"""The spool keeps files on the local disk, in order and within a size limit, until they are uploaded."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from pyetcd.backup.errors import ArchiveMismatch, BackupError
from pyetcd.backup.file_names import BaseSnapshot, ChangeFile
from pyetcd.backup.storage.archive_metadata import ArchiveMetadata
from pyetcd.backup.storage.directory import DirectoryStorage
from pyetcd.backup.storage.location import ArchiveLocation
from pyetcd.backup.storage.spool import Spool
from pyetcd.backup.storage.spool_directory import SpoolDirectory

NAMES = [ChangeFile(1, number, number, number, number + 1, late=number == 2).name for number in (2, 3, 4)]


@pytest.fixture
def spool(tmp_path: Path) -> Iterator[Spool]:
    """Yield a full spool whose archive directory does not exist yet."""
    local = SpoolDirectory(tmp_path / "spool")
    with local.locked():
        local.assign_to(ArchiveMetadata(1, "first", ""))
        made = Spool(DirectoryStorage(tmp_path / "archive"), local, limit=20)
        for name in NAMES[:2]:
            made.write(name, bytes(10))
        made.write_unsynced("latest.json", b"{}")
        made.mark_queued_until(5)
        yield made


def test_latest_restorable_time_advances_only_after_changes_and_snapshot_are_uploaded(
    spool: Spool, tmp_path: Path
) -> None:
    with pytest.raises(FileNotFoundError):
        spool.upload_changes()
    (tmp_path / "archive").mkdir()
    spool.temp_path("base").write_bytes(b"snapshot")
    spool.move_in(spool.temp_path("base"), BaseSnapshot(1, 1, 0, 0, 1).name)
    spool.upload_changes()
    assert spool.safe_until == 0
    spool.upload_snapshots()
    spool.upload_changes()
    assert (spool.safe_until, spool.waiting_bytes, len(spool.inner.sizes())) == (5, 0, 4)


def test_local_upload_queue_rejects_new_files_when_it_reaches_its_size_limit(spool: Spool) -> None:
    with pytest.raises(OSError, match="--spool-bytes=20"):
        spool.write(NAMES[2], b"x")
    assert spool.sizes().keys() == set(NAMES[:2])


def test_next_backup_run_uploads_the_remaining_spooled_files_in_order(
    spool: Spool, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent = list[str]()
    monkeypatch.setattr(spool.inner, "move_in", lambda _, name: sent.append(name))
    Spool(spool.inner, spool.local, 20).upload_changes()
    assert sent == NAMES[:2]


def test_spooled_files_are_never_uploaded_to_another_archive(spool: Spool) -> None:
    with pytest.raises(ArchiveMismatch, match="queued for upload to a different archive"):
        spool.local.assign_to(ArchiveMetadata(1, "second", ""))


def test_spool_directory_with_unrelated_files_is_rejected_and_unchanged(tmp_path: Path) -> None:
    (tmp_path / "incoming-mail").write_text("mine")
    with pytest.raises(ArchiveMismatch, match="incoming-mail"), SpoolDirectory(tmp_path).locked():
        pass
    assert [path.name for path in tmp_path.iterdir()] == ["incoming-mail"]


@pytest.mark.parametrize(
    ("url", "said"),
    [
        ("ftp://127.0.0.1/a", "unsupported archive location"),
        ("s3:/backups/etcd", "unsupported archive location"),
        ("s3:backups/etcd", "unsupported archive location"),
        ("s3://", "unsupported archive location"),
        ("me@127.0.0.1:/srv/etcd", "begin the path with ./"),
        ("me:hush@127.0.0.1:/srv/etcd", "begin the path with ./"),
        ("$HOME/etcd", "did not expand"),
        ("", "is empty"),
        ("ftp://me:hush@127.0.0.1", "must not contain credentials"),
    ],
)
def test_invalid_archive_url_is_rejected_without_showing_credentials(url: str, said: str) -> None:
    with pytest.raises(BackupError, match=said) as refusal:
        ArchiveLocation(url)
    assert "hush" not in str(refusal.value)


def test_archive_path_may_start_with_a_tilde_or_contain_colons(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    for text, name in {"~/etcd": "etcd", "./s3:x": "s3:x", "etcd-2026-12-23T10:31": "etcd-2026-12-23T10:31"}.items():
        assert ArchiveLocation(text).name == str(tmp_path / name)
