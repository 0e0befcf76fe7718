"""Queue files on the local disk until they are uploaded, so that the backup never waits for the network."""

from __future__ import annotations

from contextlib import AbstractContextManager
from errno import ENOSPC
from pathlib import Path
from threading import Event, Lock

from ..errors import ArchiveFileMissing
from ..file_names import BaseSnapshot, ChangeFile, parse_name
from .spool_directory import SpoolDirectory
from .storage import Storage, StorageWrapper


class Spool(StorageWrapper):
    """A queue of archive files that wait in a local directory until they are uploaded.

    Args:
        inner: The storage to which the files are uploaded.
        local: The directory that holds the queue.
        limit: The size in bytes at which the queue is full. Change files and snapshots are counted separately.

    Attributes:
        safe_until: The latest time that can be restored from the files that have already been uploaded.
    """

    def __init__(self, inner: Storage, local: SpoolDirectory, limit: int) -> None:
        super().__init__(inner)
        self.local = local
        self.safe_until = 0
        self.has_new_data = Event()
        self._limit = limit
        self._lock = Lock()
        self._bases, self._changes = _queued_files(local, BaseSnapshot), _queued_files(local, ChangeFile)
        self._markers: dict[str, bytes] = {}
        self._uploaded_markers: dict[str, bytes] = {}
        self._queued_until = 0

    @property
    def waiting_bytes(self) -> int:
        with self._lock:
            return sum(self._bases.values()) + sum(self._changes.values())

    @property
    def is_uploaded(self) -> bool:
        return (
            self.safe_until == self._queued_until and not self.waiting_bytes and self._markers == self._uploaded_markers
        )

    def sizes(self) -> dict[str, int]:
        return self.local.queued_sizes() | self.inner.sizes()  # this order cannot miss a file that is being uploaded

    def read(self, name: str) -> bytes:
        try:
            return self.local.read(name)
        except ArchiveFileMissing:
            return self.inner.read(name)

    def local_file(self, name: str) -> AbstractContextManager[Path]:
        return (self.local if (self.local.path / name).exists() else self.inner).local_file(name)

    def remove(self, name: str) -> None:
        self.local.remove(name)
        self.inner.remove(name)

    def write(self, name: str, data: bytes) -> None:
        self._check_capacity(self._changes)
        self.local.write(name, data)
        with self._lock:
            self._changes[name] = len(data)

    def write_unsynced(self, name: str, data: bytes) -> None:
        with self._lock:
            self._markers[name] = data

    def move_in(self, file: Path, name: str) -> None:
        size = file.stat().st_size
        self.local.move_in(file, name)
        with self._lock:
            self._bases[name] = size

    def temp_path(self, name: str) -> Path:
        self._check_capacity(self._bases)
        return self.local.temp_path(name)

    def _check_capacity(self, waiting: dict[str, int]) -> None:
        with self._lock:
            if waiting and sum(waiting.values()) >= self._limit:
                problem = (
                    f"the upload queue is full (--spool-bytes={self._limit}), so the backup is paused until queued "
                    "files are uploaded"
                )
                raise OSError(ENOSPC, problem, str(self.local.path))

    def mark_queued_until(self, timestamp: int) -> None:
        """Record that all backup data up to ``timestamp`` is in the upload queue.

        Once that data has been uploaded, ``safe_until`` (the latest restorable time) advances to ``timestamp``.
        """
        self._queued_until = timestamp
        self.safe_until = min(self.safe_until, timestamp)
        self.has_new_data.set()

    def upload_changes(self) -> None:
        """Upload the change files in order, so that the archive never has a gap.

        Then upload the idle marker. That file records how long the source cluster has remained unchanged.
        """
        with self._lock:
            timestamp, names = self._queued_until, list(self._changes)
            markers = dict(self._markers.items() - self._uploaded_markers.items())
        self._upload(names, self._changes)
        for name, data in markers.items():
            self.inner.write_unsynced(name, data)
            self._uploaded_markers[name] = data
        if not self._bases:
            self.safe_until = min(timestamp, self._queued_until)

    def upload_snapshots(self) -> None:
        with self._lock:
            names = list(self._bases)
        self._upload(names, self._bases)

    def _upload(self, names: list[str], waiting: dict[str, int]) -> None:
        for name in names:
            if (self.local.path / name).exists():  # A corrupt file may have been removed from the queue.
                self.inner.move_in(self.local.path / name, name)
            with self._lock:
                del waiting[name]


def _queued_files(local: SpoolDirectory, kind: type[BaseSnapshot | ChangeFile]) -> dict[str, int]:
    """Return the files of the type ``kind`` that an earlier backup process queued but did not upload.

    The result maps file names to sizes, oldest file first.
    """
    sizes = local.queued_sizes()
    return {
        each.name: sizes[each.name]
        for each in sorted(each for each in map(parse_name, sizes) if isinstance(each, kind))
    }
