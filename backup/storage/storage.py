"""The place of an archive: a folder, or a bucket of an object storage."""

from __future__ import annotations

from contextlib import AbstractContextManager
from pathlib import Path
from typing import Protocol

LOCK, INCOMING = "lock", "incoming"
"""The file that tells who writes, and the beginning of names that count for nothing yet."""


class Storage(Protocol):
    """Files by name, each whole or not there.  Its text is what messages call the place.

    Every method raises OSError with the name of the file, or of the place when that cannot be reached.
    """

    def sizes(self) -> dict[str, int]:
        """Return the bytes of every file by its name; nothing where no archive is."""

    def read(self, name: str) -> bytes:
        """Return what a file holds.  Raises FileGone."""

    def opened(self, name: str) -> AbstractContextManager[Path]:
        """Have a file as one of this machine for a while.  Raises FileGone."""

    # -- for the one who writes -------------------------------------------------------------------------------------

    def claimed(self) -> AbstractContextManager[None]:
        """Be the only writer.  Raises ArchiveInUse."""

    def remove_leftovers(self) -> None:
        """Remove what a killed writer was about to write."""

    def incoming(self, name: str) -> Path:
        """Return where on this machine a large file can be made that ``take`` is to have."""

    def write(self, name: str, data: bytes) -> None:
        """Write a file that outlives a power cut from then on."""

    def note(self, name: str, data: bytes) -> None:
        """Write a small file in the place of the one before; the last seconds of it may be lost."""

    def take(self, file: Path, name: str) -> None:
        """Move ``file``, which was made at ``incoming`` and is synced, into the archive."""

    def remove(self, name: str) -> None:
        """Remove a file; nothing when it is gone."""


class Layer:
    """A Storage that passes everything on to ``inner``; subclasses change a part of it."""

    def __init__(self, inner: Storage) -> None:
        self.inner = inner

    def __str__(self) -> str:
        return str(self.inner)

    def sizes(self) -> dict[str, int]:
        return self.inner.sizes()

    def read(self, name: str) -> bytes:
        return self.inner.read(name)

    def opened(self, name: str) -> AbstractContextManager[Path]:
        return self.inner.opened(name)

    def claimed(self) -> AbstractContextManager[None]:
        return self.inner.claimed()

    def remove_leftovers(self) -> None:
        self.inner.remove_leftovers()

    def incoming(self, name: str) -> Path:
        return self.inner.incoming(name)

    def write(self, name: str, data: bytes) -> None:
        self.inner.write(name, data)

    def note(self, name: str, data: bytes) -> None:
        self.inner.note(name, data)

    def take(self, file: Path, name: str) -> None:
        self.inner.take(file, name)

    def remove(self, name: str) -> None:
        self.inner.remove(name)
