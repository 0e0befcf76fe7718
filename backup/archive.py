"""An archive that is read."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from typing import TypeVar

from pyetcd.pb.backup_pb2 import ArchiveBlock

from .blocks import decode
from .errors import DamagedArchive, FileGone
from .names import Changes
from .storage.ownership import must_exist
from .storage.storage import Storage
from .timeline import Quiet, Timeline

T = TypeVar("T")
LATEST = "latest.json"


class Archive:
    """The files that a place has when this is made.  Raises ForeignArchive, DamagedArchive, OSError."""

    def __init__(self, storage: Storage) -> None:
        must_exist(storage)
        self.storage = storage
        quiet = read_quiet(storage)  # before the names, so that the changes it follows are among them
        self.sizes = storage.sizes()
        self.timeline = Timeline(self.sizes, quiet)

    def blocks(self, changes: Changes) -> Iterator[tuple[str, ArchiveBlock]]:
        """Read a file of changes: blocks, and the path for messages about them.

        Raises DamagedArchive, FileGone, OSError.
        """
        path = f"{self.storage}/{changes.name}"
        for block in decode(self.storage.read(changes.name), path):
            yield path, block


def read_quiet(storage: Storage) -> Quiet | None:
    """Return how long nothing has changed at the end; None when nobody knows, which makes the archive end earlier."""
    try:
        return Quiet(**{name: int(value) for name, value in json.loads(storage.read(LATEST)).items()})
    except (FileGone, DamagedArchive, ValueError, TypeError, AttributeError):
        return None


def with_archive(storage: Storage, use: Callable[[Archive], T]) -> T:
    """Do something with an archive, and again when its writer has joined files meanwhile.

    Raises what ``use`` raises.
    """
    while True:
        archive = Archive(storage)
        try:
            return use(archive)
        except FileGone:
            if storage.sizes().keys() >= archive.sizes.keys():
                raise
