"""Writes the database of a received snapshot to disk (docs/protocol/peers.md#snapshot-transfer)."""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import count
from typing import Final, Protocol

from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.worker_thread import DoneCallback, Worker

_MAX_PENDING_BYTES: Final = 4 << 20
"""The maximum number of bytes that may wait to be written to disk before the sender is paused."""
_TRANSFERS: Final = count()


def temporary_suffix() -> str:
    """Return a unique file name suffix, because two leaders can send a snapshot with the same index at once."""
    return f".{next(_TRANSFERS)}.part"


def remove_database_files(directory: str, files: FileOps) -> None:
    """Remove the complete and partial bbolt snapshots that a crash has left in ``directory``.

    Call this only after the member has recovered. In a directory of etcd that has lost its database, such a file can
    be the only copy of the data.
    """
    for name in os.listdir(directory):
        if re.fullmatch(r"(tmp.*|[0-9a-f]{16})\.snap\.db", name):
            with suppress(OSError):  # the member does not need the file, and the next startup tries again
                files.remove(os.path.join(directory, name))


def database_name(index: int) -> str:
    """Return the name of the database file for the snapshot at the Raft log index ``index``."""
    return f"{index:016x}.snap.db"


class SnapshotDestination(Protocol):
    """The destination on disk for the blocks of a received snapshot.

    The complete data ends up at ``path``. Every method may block.
    """

    path: str

    def open(self) -> None: ...

    def write(self, block: bytes) -> None: ...

    def commit(self, verify: Callable[[str], object] = bool) -> None:
        """Save the received snapshot under its final file name, and block until the snapshot is on disk.

        ``verify`` receives the temporary path, and raises an exception to reject the snapshot. A rejected snapshot
        thus never replaces an accepted snapshot with the same index.
        """

    def discard(self) -> None:
        """Delete the partially received snapshot."""


class DatabaseFile:
    """The destination for a snapshot that arrives as a single bbolt file, which is the form that etcd sends.

    The file has a temporary name until it is complete.
    """

    def __init__(self, directory: str, index: int, files: FileOps) -> None:
        self.path = os.path.join(directory, database_name(index))
        self._temp_path = os.path.join(directory, f"tmp{index:016x}{temporary_suffix()}.snap.db")
        self._files = files
        self._descriptor = -1
        self._size = 0

    def open(self) -> None:
        self._files.check_in_place()
        self._descriptor = os.open(self._temp_path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)

    def write(self, block: bytes) -> None:
        while block:
            written = os.pwrite(self._descriptor, block, self._size)
            self._size += written
            block = block[written:]

    def commit(self, verify: Callable[[str], object] = bool) -> None:
        self._files.sync(self._descriptor)
        self._close()
        verify(self._temp_path)
        self._files.rename(self._temp_path, self.path)
        self._files.sync_directory(os.path.dirname(self.path))

    def discard(self) -> None:
        self._close()
        self._files.remove(self._temp_path)

    def _close(self) -> None:
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor >= 0:
            os.close(descriptor)


class ReceivedSnapshot:
    """Writes the blocks of an incoming snapshot to disk on a worker thread. ``size`` counts the bytes written."""

    def __init__(
        self,
        directory: str,
        index: int,
        files: FileOps,
        worker: Worker,
        target: SnapshotDestination | None = None,
        verify: Callable[[str], object] = bool,
    ) -> None:
        """Start receiving the snapshot at the Raft log index ``index``.

        ``target`` writes the received data to disk. By default, the data goes to a single bbolt file in ``directory``.
        ``verify`` is passed to ``SnapshotDestination.commit``.
        """
        self._verify = verify
        self._target = target or DatabaseFile(directory, index, files)
        self.path = self._target.path
        self._worker = worker
        self.size = self._pending = 0
        self._failure: Exception | None = None
        self._resume: Callable[[], object] | None = None
        self._submit(self._target.open)

    def write(self, block: bytes) -> None:
        """Queue a block to be written to disk."""
        self._pending += len(block)
        self._submit(partial(self._write, block), partial(self._wrote, len(block)))

    def ready(self, resume: Callable[[], object]) -> bool:
        """Return True if the caller may write more blocks now.

        If too much data is waiting for the disk, return False, and call the function ``resume`` once there is room.
        """
        if self._pending <= _MAX_PENDING_BYTES:
            return True
        self._resume = resume
        return False

    def finish(self, done: DoneCallback) -> None:
        """Finish writing the snapshot. The callback ``done`` receives None once all data is on disk, or an error.

        If ``done`` receives an error, the caller must call ``abort``.
        """
        self._submit(partial(self._target.commit, self._verify), done)

    def abort(self) -> None:
        """Remove the data that was received so far."""
        self._worker.submit(self._discard, lambda _: None)

    def _submit(self, job: Callable[[], object], on_done: DoneCallback = lambda _: None) -> None:
        self._worker.submit(partial(self._attempt, job), on_done)

    def _wrote(self, size: int, _error: BaseException | None) -> None:
        self._pending -= size
        if self._resume is not None and self._pending <= _MAX_PENDING_BYTES // 2:
            resume, self._resume = self._resume, None
            resume()

    # -- on the worker's thread ------------------------------------------------------------------------------------

    def _attempt(self, job: Callable[[], object]) -> None:
        """Run a write job, unless an earlier job has failed. Writing after a failure would leave a gap in the data."""
        if self._failure is not None:
            raise self._failure
        try:
            job()
        except Exception as error:
            self._failure = error
            raise

    def _discard(self) -> None:
        self._failure = OSError("the snapshot was discarded")  # the earlier error's traceback is a reference cycle
        self._target.discard()

    def _write(self, block: bytes) -> None:
        self._target.write(block)
        self.size += len(block)
