"""Writes are synced before they are acknowledged on gVisor, old kernels and macOS, which need other system calls."""

from __future__ import annotations

import errno
import fcntl
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from pyetcd.consensus.raft import Entry
from pyetcd.storage.file_ops import FileOps
from tests.storage.stepped import SteppedLog

FULL_SYNC = 51  # the value of F_FULLFSYNC on macOS


class Calls:
    """Records every write and sync in order, and also performs the real system calls."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.made: list[str] = []
        for name in ("pwrite", "fsync", "fdatasync"):
            monkeypatch.setattr(os, name, self._noted(name, getattr(os, name)))

    def _noted(self, name: str, real: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any) -> Any:
            self.made.append(name)
            return real(*arguments)

        return call


@pytest.fixture(autouse=True)
def _synced_writes_are_tried(monkeypatch):
    """Some builds of Python lack the flag, such as those of conda-forge. Every test replaces or disables its use."""
    monkeypatch.setattr(os, "RWF_DSYNC", 2, raising=False)


def refusing(number: int) -> Callable[..., int]:
    def pwritev(fd: int, buffers: Any, offset: int, flags: int = 0) -> int:
        raise OSError(number, os.strerror(number))

    return pwritev


@pytest.mark.parametrize("number", [errno.EOPNOTSUPP, errno.EINVAL, errno.ENOSYS, errno.EPERM], ids=errno.errorcode.get)
def test_wal_falls_back_to_pwrite_and_fdatasync_if_pwritev_is_unsupported(
    number: int, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(os, "pwritev", refusing(number))
    calls = Calls(monkeypatch)
    log = SteppedLog(tmp_path / "wal")
    for index in (1, 2):
        calls.made.clear()
        log.save(Entry(1, index, 0, b"value"))
        log.settle()
        assert log.heard[-1] is None and calls.made == ["pwrite", "fdatasync"]
    log.close()
    assert [entry.index for entry in log.read().entries] == [1, 2]


def test_synced_write_fails_without_retrying_after_an_io_error(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The write raises the error instead."""
    monkeypatch.setattr(os, "pwritev", refusing(errno.EIO))
    calls = Calls(monkeypatch)
    with open(tmp_path / "file", "wb") as file, pytest.raises(OSError, match=os.strerror(errno.EIO)):
        FileOps().write(file.fileno(), b"value", 0)
    assert calls.made == []


@pytest.mark.parametrize("network", [False, True])
def test_macos_uses_full_fsync_and_falls_back_to_fsync(
    network: bool, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """On macOS, fsync leaves the data in the drive's cache. Network file systems support only fsync."""
    calls = Calls(monkeypatch)

    def control(fd: int, command: int) -> int:
        assert command == FULL_SYNC
        calls.made.append("full sync")
        if network:
            raise OSError(errno.ENOTSUP, "Operation not supported")
        return 0

    monkeypatch.setattr(fcntl, "F_FULLFSYNC", FULL_SYNC, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", control)
    for name in ("RWF_DSYNC", "fdatasync", "posix_fallocate"):
        monkeypatch.delattr(os, name, raising=False)
    log = SteppedLog(tmp_path / "wal")
    calls.made.clear()
    log.save(Entry(1, 1, 0, b"value"))
    log.settle()
    assert calls.made == ["pwrite", "full sync", *(["fsync"] if network else [])]
    log.close()
    assert [entry.index for entry in log.read().entries] == [1]
