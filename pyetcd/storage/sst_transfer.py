"""Transfers a snapshot between two pyetcd members as RocksDB table (SST) files.

The snapshot is sent as one byte stream with three parts: the size of the file list (eight bytes), the file list as JSON
(``[[name, size], ...]``), and the concatenated contents of the files.

etcd transfers a snapshot as a single bbolt file instead. Table files are faster, because they only need to be copied.
Writing and loading a bbolt file with a million keys takes 13 s of CPU time.

server/peers/snapshot_verification.py checks the contents of the files.
"""

from __future__ import annotations

import json
import os
import re
import shutil
from collections.abc import Callable
from errno import EPROTO
from threading import Lock
from typing import Final

from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.received_snapshot import temporary_suffix

FORMAT: Final = "rocksdb-1"
"""The name of the table format that a member advertises to its peers.

Increase the number if an older RocksDB cannot read newer tables.
"""
SENT: Final = "rocks.sent."
INCOMING: Final = "rocks.incoming."
"""The name prefixes of the directories for outgoing (SENT) and incoming (INCOMING) RocksDB tables.

If a crash leaves such a directory behind, the next startup removes it.
"""
_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
_LONGEST_LIST: Final = 1 << 20
_UNUSED: Final = ("LOG", "LOCK", "IDENTITY")


class TableSender:
    """Reads a directory of RocksDB table files as one byte stream, for sending as a snapshot.

    No other code may modify the directory while this object is open. Every method may block and may run on any thread.
    """

    def __init__(self, directory: str) -> None:
        self._directory = directory
        names = sorted(name for name in os.listdir(directory) if name not in _UNUSED)
        self._remaining_files = [(name, os.path.getsize(os.path.join(directory, name))) for name in names]
        listed = json.dumps(self._remaining_files).encode()
        self._header = len(listed).to_bytes(8) + listed
        self.size = len(self._header) + sum(size for _, size in self._remaining_files)
        self._descriptor = -1
        self._lock = Lock()

    def read(self, size: int) -> bytes:
        """Return up to ``size`` more bytes. An empty result marks the end."""
        with self._lock:
            return self._read(size)

    def close(self) -> None:
        """Close the file that is being sent, and remove the temporary directory with the table files."""
        with self._lock:
            if self._descriptor >= 0:
                self._end_file()
            self._remaining_files.clear()
            shutil.rmtree(self._directory, ignore_errors=True)

    def _read(self, size: int) -> bytes:
        if self._header:
            header, self._header = self._header, b""
            return header
        while self._remaining_files:
            if self._descriptor < 0:
                self._descriptor = os.open(os.path.join(self._directory, self._remaining_files[0][0]), os.O_RDONLY)
            if data := os.read(self._descriptor, size):
                return data
            self._end_file()
        return b""

    def _end_file(self) -> None:
        os.close(self._descriptor)
        self._descriptor = -1
        del self._remaining_files[0]


class TableReceiver:
    """Receives a snapshot from another member, and stores the snapshot's RocksDB table files in a new directory.

    The attribute ``path`` is the location of that directory. The incoming data begins with a list of file names and
    sizes. The methods raise OSError if the list is invalid, the data does not match the list, or a disk operation
    fails.

    This class implements the interface ``received_snapshot.SnapshotDestination``.
    """

    def __init__(self, directory: str, index: int, files: FileOps) -> None:
        self.path = incoming_tables(directory, index)
        self._temp_path = self.path + temporary_suffix()
        self._files = files
        self._header: bytes | None = b""
        self._remaining_files: list[tuple[str, int]] = []
        self._descriptor = -1
        self._bytes_left = 0

    def open(self) -> None:
        self._files.check_in_place()
        shutil.rmtree(self._temp_path, ignore_errors=True)
        os.mkdir(self._temp_path, 0o700)

    def write(self, block: bytes) -> None:
        if self._header is not None:
            block = self._read_list(self._header + block)
        while block:
            if self._descriptor < 0:
                raise _malformed("the snapshot is longer than the total size that the leader announced")
            written = os.write(self._descriptor, block[: self._bytes_left] if self._bytes_left < len(block) else block)
            self._bytes_left -= written
            block = block[written:]
            self._end_files()

    def commit(self, verify: Callable[[str], object] = bool) -> None:
        if self._header is not None or self._descriptor >= 0:
            raise _malformed("the snapshot is shorter than the total size that the leader announced")
        verify(self._temp_path)
        self._files.sync_directory(self._temp_path)
        shutil.rmtree(self.path, ignore_errors=True)  # from an earlier transfer of the same snapshot
        self._files.rename(self._temp_path, self.path)
        self._files.sync_directory(os.path.dirname(self.path))

    def discard(self) -> None:
        self._close()
        shutil.rmtree(self._temp_path, ignore_errors=True)

    def _read_list(self, received: bytes) -> bytes:
        """Parse the list of file names and sizes with which a snapshot begins, and return the bytes after the list.

        The argument ``received`` holds all bytes received so far. If the list is still incomplete, keep those bytes for
        the next call and return b"".
        """
        size = int.from_bytes(received[:8])
        if len(received) >= 8 and size > _LONGEST_LIST:
            raise _malformed(f"the list of database files has {size} bytes, but the limit is {_LONGEST_LIST}")
        if len(received) < 8 + size:
            self._header = received
            return b""
        self._header = None
        self._remaining_files = _parse_file_list(received[8 : 8 + size])
        self._next_file()
        self._end_files()
        return received[8 + size :]

    def _next_file(self) -> None:
        if self._remaining_files:
            name, self._bytes_left = self._remaining_files.pop(0)
            path = os.path.join(self._temp_path, name)
            self._descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)

    def _end_files(self) -> None:
        """If the current file is complete, sync and close it, and open the next file."""
        # This is a loop because the next file is already complete if its size is 0.
        while self._descriptor >= 0 and not self._bytes_left:
            self._files.sync(self._descriptor)
            self._close()
            self._next_file()

    def _close(self) -> None:
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor >= 0:
            os.close(descriptor)


def incoming_tables(directory: str, index: int) -> str:
    """Return the directory in which to store the RocksDB table (SST) files of an incoming snapshot.

    ``index`` is the snapshot's Raft log index.
    """
    return os.path.join(directory, f"{INCOMING}{index:016x}")


def move_tables(source: str, target: str, files: FileOps) -> None:
    """Move the files from ``source`` into the empty directory ``target``, and remove ``source``."""
    for name in os.listdir(source):
        files.rename(os.path.join(source, name), os.path.join(target, name))
    os.rmdir(source)


def remove_leftovers(directory: str) -> None:
    """Remove the temporary directories left behind by a crash during a snapshot transfer."""
    for name in os.listdir(directory):
        if name.startswith((SENT, INCOMING)):
            shutil.rmtree(os.path.join(directory, name), ignore_errors=True)


def _parse_file_list(data: bytes) -> list[tuple[str, int]]:
    """Parse the JSON list of files in a snapshot transfer, and return ``(name, size)`` pairs.

    The function rejects a file name that includes a directory.
    """
    try:
        listed = [(str(name), int(size)) for name, size in json.loads(data)]
    except (ValueError, TypeError) as error:
        raise _malformed(str(error)) from None
    if not all(_NAME.fullmatch(name) and size >= 0 for name, size in listed):
        raise _malformed("the list of database files contains an invalid name or size")
    return listed


def _malformed(reason: str) -> OSError:
    return OSError(EPROTO, f"invalid snapshot transfer from the leader: {reason}")
