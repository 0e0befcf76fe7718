"""Read the snapshots and change files of a backup archive."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from typing import TypeVar

from pyetcd.pb.backup_pb2 import ArchiveBlock

from .change_files import decode
from .errors import ArchiveFileMissing, CorruptArchive
from .file_names import ChangeFile
from .storage.ownership import require_metadata
from .storage.storage import Storage
from .timeline import IdleMarker, Timeline

T = TypeVar("T")
LATEST = "latest.json"


class Archive:
    """The files of an archive, as listed when this object is created.

    Raises ArchiveMismatch, CorruptArchive or OSError.
    """

    def __init__(self, storage: Storage) -> None:
        require_metadata(storage)
        self.storage = storage
        idle_marker = read_idle_marker(storage)  # read first, so that the listing includes the changes that precede it
        self.sizes = storage.sizes()
        self.timeline = Timeline(self.sizes, idle_marker)

    def blocks(self, changes: ChangeFile) -> Iterator[tuple[str, ArchiveBlock]]:
        """Yield each block of a change file, together with the file's path for error messages.

        Raises CorruptArchive, ArchiveFileMissing or OSError.
        """
        path = f"{self.storage}/{changes.name}"
        for block in decode(self.storage.read(changes.name), path):
            yield path, block


def read_idle_marker(storage: Storage) -> IdleMarker | None:
    """Return the idle marker, which records until when the source cluster had no changes after the last file.

    Without a readable marker, return None, so the archive ends earlier.
    """
    try:
        return IdleMarker(**{name: int(value) for name, value in json.loads(storage.read(LATEST)).items()})
    except (ArchiveFileMissing, CorruptArchive, ValueError, TypeError, AttributeError):
        return None


def with_archive(storage: Storage, use: Callable[[Archive], T]) -> T:
    """Call ``use`` with the archive, and retry if the backup process has merged files in the meantime.

    Exceptions from ``use`` propagate.
    """
    while True:
        archive = Archive(storage)
        try:
            return use(archive)
        except ArchiveFileMissing:
            if storage.sizes().keys() >= archive.sizes.keys():
                raise
