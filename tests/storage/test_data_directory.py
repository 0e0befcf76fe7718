"""The layout, permissions and locking of the data directory."""

from __future__ import annotations

import os
import shutil
import stat
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from pyetcd.consensus.raft.wal_records import Entry, HardState
from pyetcd.errors import DiskFailure
from pyetcd.server.datadir.offline_wal import OfflineWal
from pyetcd.storage import data_directory as directory_module
from pyetcd.storage.data_directory import DataDirectory, DirectoryInUse, lock_directory, lock_holder
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.wal import create_wal
from pyetcd.storage.wal_reader import read_wal


def mode(path: str | Path) -> int:
    return stat.S_IMODE(os.stat(path).st_mode)


def test_new_data_directory_has_the_same_layout_and_permissions_as_in_etcd(tmp_path: Path) -> None:
    directory = DataDirectory(str(tmp_path / "a" / "default.etcd"))
    assert directory.is_new
    assert sorted(os.listdir(directory.path)) == ["member"]
    assert sorted(os.listdir(directory.member)) == ["lock", "snap"]
    assert {mode(path) for path in (directory.path, directory.member, directory.snap)} == {0o700}
    assert mode(directory.member + "/lock") == 0o600
    create_wal(directory.wal, b"m")
    assert not directory.is_new and directory.wal == directory.member + "/wal"
    directory.close()


def test_second_server_cannot_open_a_data_directory_until_the_first_server_closes_it(tmp_path: Path) -> None:
    first = DataDirectory(str(tmp_path))
    with pytest.raises(DirectoryInUse, match="is in use by another server"):
        DataDirectory(str(tmp_path))
    first.close()
    DataDirectory(str(tmp_path)).close()


def test_wal_directory_can_be_outside_the_data_directory(tmp_path: Path) -> None:
    directory = DataDirectory(str(tmp_path / "data"), str(tmp_path / "fast" / "log"))
    create_wal(directory.wal, b"m")
    assert os.path.isdir(tmp_path / "fast" / "log") and not os.path.exists(directory.member + "/wal")
    assert mode(directory.wal) == 0o700
    directory.close()


def test_existing_directory_keeps_its_permissions(tmp_path: Path) -> None:
    (tmp_path / "data").mkdir(mode=0o755)
    DataDirectory(str(tmp_path / "data")).close()
    assert mode(tmp_path / "data") == 0o755


# -- the lock on the entire directory -------------------------------------------------------------------------------


def test_directory_lock_follows_the_directory_through_symbolic_links_and_renames(tmp_path: Path) -> None:
    path = tmp_path / "a" / "data"
    held = lock_directory(str(path))
    assert mode(path) == 0o700
    (tmp_path / "link").symlink_to(path)
    for name in (path, tmp_path / "link"):
        with pytest.raises(DirectoryInUse, match=f"{name} is in use by process {os.getpid()}$"):
            lock_directory(str(name))
    path.rename(tmp_path / "moved")
    os.close(lock_directory(str(path)))  # the path now refers to a new directory
    os.close(held)
    os.close(lock_directory(str(tmp_path / "moved")))


def test_directory_lock_stays_held_across_an_exec_call_and_is_released_when_the_process_is_killed(
    tmp_path: Path,
) -> None:
    """The new program inherits the lock, so no other process can acquire the lock during the exec."""
    second = (
        "import sys; from pyetcd.storage.data_directory import lock_directory; "
        "lock_directory(sys.argv[1]); print('held'); sys.stdin.read()"
    )
    first = (
        "import os, sys; from pyetcd.storage.data_directory import lock_directory, keep_lock_across_exec; "
        "held = lock_directory(sys.argv[1]); "
        "print('held'); sys.stdin.readline(); keep_lock_across_exec(held); "
        "os.execv(sys.executable, [sys.executable, '-uc', sys.argv[2], sys.argv[1]])"
    )
    command = [sys.executable, "-uc", first, str(tmp_path), second]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdin is not None and process.stdout is not None
        assert process.stdout.readline() == b"held\n"
        process.stdin.write(b"\n")
        process.stdin.flush()
        told = threading.Thread(target=process.stdout.readline)
        told.start()
        while told.is_alive():
            with pytest.raises(DirectoryInUse, match=f"process {process.pid}$"):
                lock_directory(str(tmp_path))
        with pytest.raises(DirectoryInUse):
            lock_directory(str(tmp_path))
        process.kill()
    os.close(lock_directory(str(tmp_path)))


def test_directory_lock_holder_is_found_even_if_the_kernel_lock_list_is_briefly_incomplete(tmp_path, monkeypatch):
    """The kernel lock list is /proc/locks."""
    held = lock_directory(str(tmp_path))
    incomplete, read = [[]], directory_module._listed_locks
    monkeypatch.setattr(directory_module, "_listed_locks", lambda: incomplete.pop() if incomplete else read())
    assert lock_holder(str(tmp_path)) == os.getpid()
    os.close(held)


def test_creating_a_wal_does_not_delete_unrelated_files_or_a_wal_that_has_entries(tmp_path: Path) -> None:
    """A mistyped --wal-dir must not cause data loss."""
    create_wal(str(tmp_path / "other"), b"m")
    log = OfflineWal(read_wal(str(tmp_path / "other")), FileOps())
    log.append([Entry(1, 1)], HardState(1, 1, 1))
    log.close()
    (tmp_path / "notes").mkdir()
    (tmp_path / "notes" / "notes.txt").write_text("mine")
    for name, words in (("notes", "contains the unrelated file notes.txt"), ("other", "a WAL with entries")):
        for place in ("log", "log.tmp"):
            shutil.copytree(tmp_path / name, tmp_path / place)
            with pytest.raises(DiskFailure, match=words):
                create_wal(str(tmp_path / "log"), b"m")
            assert os.listdir(tmp_path / place) == os.listdir(tmp_path / name)
            shutil.rmtree(tmp_path / place)
    create_wal(str(tmp_path / "log"), b"m")
    create_wal(str(tmp_path / "log"), b"another")
    assert read_wal(str(tmp_path / "log")).metadata == b"another"
