"""A data directory is moved, removed or replaced while the server runs."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest

from pyetcd.errors import DiskFailure
from pyetcd.storage import directory_handle
from pyetcd.storage.data_directory import DataDirectory
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.rocksdb_backend import RocksBackend
from pyetcd.storage.wal import create_wal
from pyetcd.storage.wal_reader import CorruptWal, read_wal

pytestmark = pytest.mark.usefixtures("process_exit")


def test_open_data_directory_stays_usable_after_it_is_renamed(tmp_path: Path) -> None:
    directory = DataDirectory(str(tmp_path / "data"))
    create_wal(directory.wal, b"m")
    assert not directory.relocation_error
    (tmp_path / "data").rename(tmp_path / "moved")
    (tmp_path / "data").mkdir()
    assert not directory.is_new and str(tmp_path / "moved" / "member") in directory.relocation_error
    directory.check_in_place()
    shutil.rmtree(tmp_path / "moved")
    assert "was removed or replaced" in directory.relocation_error and directory.is_new
    with pytest.raises(OSError, match="removed or replaced while the server was running"):
        directory.check_in_place()
    assert not os.listdir(tmp_path / "data")


def test_writes_fail_after_the_data_directory_is_replaced_on_a_system_without_procfs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without /proc, only paths are available, so the path is checked before every write."""
    monkeypatch.setattr(directory_handle, "refers_to", lambda path, descriptor: False)
    directory = DataDirectory(str(tmp_path / "data"))
    assert directory.database == str(tmp_path / "data" / "member" / "snap" / "rocks")
    backend = RocksBackend(directory.database, check_in_place=directory.check_in_place)
    files = FileOps(check_in_place=directory.check_in_place)
    backend.flush()
    (tmp_path / "data").rename(tmp_path / "moved")
    DataDirectory(str(tmp_path / "data"))
    before = sorted((tmp_path / "data").rglob("*"))
    with pytest.raises(DiskFailure, match=r"cannot flush the database: .*removed or replaced"):
        backend.flush()
    for change in (
        lambda: files.write_file(f"{directory.snap}/a", b""),
        lambda: files.rename(f"{directory.member}/lock", f"{directory.member}/b"),
        lambda: files.remove(f"{directory.member}/lock"),
    ):
        with pytest.raises(OSError, match="removed or replaced"):
            change()
    assert sorted((tmp_path / "data").rglob("*")) == before


def test_error_messages_show_paths_instead_of_file_descriptors(tmp_path: Path) -> None:
    directory = DataDirectory(str(tmp_path / "data"))
    assert directory_handle.resolve_fd_paths(f"{directory.wal}: {directory.database}") == (
        f"{tmp_path}/data/member/wal: {tmp_path}/data/member/snap/rocks"
    )
    with pytest.raises(CorruptWal, match=f"^{tmp_path}/data/member/wal: no WAL segment found"):
        read_wal(directory.wal)
    directory.close()
