"""Read and verify the snapshots and change files of a backup archive."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TypeVar

from pyetcd.pb.backup_pb2 import ArchiveBlock

from .change_file_format import decode_file
from .checksummed_json import CHECKSUM, decode_json
from .errors import ArchiveFileMissing, CorruptArchive
from .file_names import BaseSnapshot, ChangeFile
from .manifest import MANIFEST, Manifest, decode_manifest
from .restorable_ranges import Catalog, IdleMarker
from .storage.archive_metadata import require_metadata
from .storage.storage import Storage

T = TypeVar("T")
IDLE_MARKER_FILE = "latest.json"
DIGEST_BYTES = 32
CHUNK_BYTES = 1 << 20


class Archive:
    """A read-only view of the files that an archive had when this object was created.

    Attributes:
        problems: Messages about damage to ``manifest.json`` or ``latest.json``. A restore works without these two
            files.

    Raises:
        ArchiveMismatch: If ``storage`` holds no archive, or if the archive has an unsupported format.
        CorruptArchive: If ``archive.json`` is corrupt or is missing from an existing archive.
        OSError: If the storage cannot be read.
    """

    def __init__(self, storage: Storage) -> None:
        require_metadata(storage)
        self.storage = storage
        self._list()
        if any(self.catalog.losses):  # Retention may have deleted files after the manifest was read.
            self._list()

    def _list(self) -> None:
        """Read ``latest.json`` and the manifest, list the archive's files, and build ``self.catalog``."""
        self.problems: list[str] = []
        # Read these two files before listing the archive. Otherwise, a running backup could update them to refer to a
        # file that is newer than the listing, and that file would appear to be missing.
        idle_marker, has_manifest = self._read_idle_marker()
        manifest = self._read_manifest(has_manifest)
        self.sizes = self.storage.sizes()
        if (
            manifest
            and IDLE_MARKER_FILE in manifest.files
            and IDLE_MARKER_FILE not in self.sizes
            and manifest.is_stopped
        ):
            self.problems.append(f"{self.path_of(IDLE_MARKER_FILE)} is missing")
        self.catalog = Catalog(self.sizes, idle_marker, manifest)

    def _read_idle_marker(self) -> tuple[IdleMarker | None, bool]:
        """Read ``latest.json``, and return ``(marker, has_manifest)``.

        ``marker`` holds the latest time at which the source cluster was known to be idle. ``marker`` is None if the
        file is missing or corrupt. ``has_manifest`` is true if the file comes from a pyetcd version that also writes
        ``manifest.json``.
        """
        try:
            fields = decode_json(
                self.storage.read(IDLE_MARKER_FILE), self.path_of(IDLE_MARKER_FILE), set(IdleMarker._fields)
            )
            # Every pyetcd version that writes a checksum in the marker also writes a manifest.
            return IdleMarker(*(int(fields[name]) for name in IdleMarker._fields)), CHECKSUM in fields
        except ArchiveFileMissing:
            pass
        except CorruptArchive as damage:
            self.problems.append(str(damage))
        except (KeyError, ValueError, TypeError):
            self.problems.append(f"{self.path_of(IDLE_MARKER_FILE)} is corrupt: a field is missing or is not a number")
        return None, False

    def _read_manifest(self, is_expected: bool) -> Manifest | None:
        try:
            return decode_manifest(self.storage.read(MANIFEST), self.path_of(MANIFEST))
        except ArchiveFileMissing:
            if is_expected:
                self.problems.append(f"{self.path_of(MANIFEST)} is missing")
        except CorruptArchive as damage:
            self.problems.append(str(damage))
        return None

    def path_of(self, name: str) -> str:
        """Return the location of a file, for use in messages."""
        return f"{self.storage}/{name}"

    def read_blocks(self, file: ChangeFile) -> Iterator[tuple[str, ArchiveBlock]]:
        """Yield each block of a change file, together with the file's path for error messages.

        Raises CorruptArchive if the file is corrupt, ArchiveFileMissing if the file no longer exists, and OSError if
        the file cannot be read.
        """
        path = self.path_of(file.name)
        for _, block in decode_file(self.storage.read(file.name), file, path):
            yield path, block

    def read_verified(self, file: ChangeFile) -> bytes:
        """Return the contents of a change file after checking all its blocks.

        Raises the same errors as ``read_blocks``.
        """
        data = self.storage.read(file.name)
        for _ in decode_file(data, file, self.path_of(file.name)):
            pass
        return data

    @contextmanager
    def open_snapshot(self, base: BaseSnapshot) -> Iterator[Path]:
        """A context manager that verifies the SHA-256 checksum of the snapshot ``base`` and provides its local path.

        Raises the same errors as ``read_blocks``.
        """
        with self.storage.local_file(base.name) as path:
            if not _has_valid_digest(path):
                raise CorruptArchive(
                    f"{self.path_of(base.name)} is corrupt: truncated file or SHA-256 checksum mismatch"
                )
            yield path

    def verify(self, file: BaseSnapshot | ChangeFile) -> None:
        """Read a file and check its checksums. Raises the same errors as ``read_blocks``."""
        if isinstance(file, ChangeFile):
            self.read_verified(file)
        else:
            with self.open_snapshot(file):
                pass

    def is_outdated(self) -> bool:
        """Return whether any of the archive's files has been deleted since this object listed the files."""
        return not self.storage.sizes().keys() >= self.sizes.keys()


def _has_valid_digest(path: Path) -> bool:
    digest = hashlib.sha256()
    with suppress(FileNotFoundError), path.open("rb") as file:
        left = path.stat().st_size - DIGEST_BYTES
        while left > 0 and (chunk := file.read(min(left, CHUNK_BYTES))):
            digest.update(chunk)
            left -= len(chunk)
        return file.read() == digest.digest()
    raise ArchiveFileMissing(f"{path} no longer exists")


def with_archive(storage: Storage, use: Callable[[Archive], T]) -> T:
    """Open the archive, call the function ``use`` with it, and return the result.

    If a file disappears because the backup process has merged files in the meantime, the archive is listed again and
    ``use`` is called again. All other exceptions from ``use`` propagate.
    """
    while True:
        archive = Archive(storage)
        try:
            return use(archive)
        except ArchiveFileMissing:
            if not archive.is_outdated():
                raise
