"""The local directory of a backup process, for files that are not yet uploaded or encrypted."""

from __future__ import annotations

import hashlib
import json
import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ..errors import ArchiveFileMissing, ArchiveMismatch, CorruptArchive
from ..file_names import parse_name
from .archive_metadata import ArchiveMetadata, find_unrelated_file
from .directory import DirectoryStorage

SPOOL_FILE = "spool.json"


def default_spool(archive: str) -> Path:
    """Return the default local directory that holds the files of ``archive`` until they are uploaded or encrypted.

    Each archive has its own directory, which survives a reboot.
    """
    state = os.environ.get("XDG_STATE_HOME") or os.path.expanduser("~/.local/state")
    return Path(state, "pyetcd", "backup", hashlib.sha256(os.fsencode(archive)).hexdigest()[:16])


class SpoolDirectory(DirectoryStorage):
    """The local directory in which a backup process keeps files until they are uploaded or encrypted.

    Attributes:
        writer_id: An ID by which a restarted backup process recognizes its own lock on an object storage bucket. The ID
            is stored in the directory, and the ``locked()`` method loads it.
    """

    writer_id = ""
    _archive = ""

    def __str__(self) -> str:
        return f"the spool directory {self.path}"

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Lock the directory.

        Raises ArchiveInUse if another process holds the lock. Raises ArchiveMismatch if the directory is used for
        unrelated files, and CorruptArchive if ``spool.json`` is corrupt.
        """
        if unrelated_file := find_unrelated_file(self.sizes(), SPOOL_FILE):
            raise ArchiveMismatch(
                f"{self} contains unrelated files, such as {unrelated_file}. Pass an empty directory to --spool"
            )
        with super().locked():
            self._load()
            self.remove_leftovers()
            yield

    def queued_sizes(self) -> dict[str, int]:
        """Return a map from file name to size for the files that are waiting to be uploaded."""
        return {name: size for name, size in self.sizes().items() if parse_name(name)}

    def assign_to(self, metadata: ArchiveMetadata) -> None:
        """Record which archive the files in this directory are for.

        Raises ArchiveMismatch if the directory still holds files that are queued for another archive.
        """
        archive = f"{metadata.cluster_id:x}/{metadata.id}"
        if archive != self._archive and self.queued_sizes():
            raise ArchiveMismatch(
                f"{self} contains files that are queued for upload to a different archive. Pass an empty directory to "
                "--spool"
            )
        self._save(self.writer_id, archive)

    def _load(self) -> None:
        try:
            fields = json.loads(self.read(SPOOL_FILE))
            self.writer_id, self._archive = fields["writer"], fields["archive"]
        except ArchiveFileMissing:
            self._save(secrets.token_hex(16), "")
        except (ValueError, KeyError, TypeError) as problem:
            raise CorruptArchive(f"{self.path / SPOOL_FILE} is corrupt: {type(problem).__name__}: {problem}") from None

    def _save(self, writer_id: str, archive: str) -> None:
        self.write(SPOOL_FILE, json.dumps({"writer": writer_id, "archive": archive}).encode() + b"\n")
        self.writer_id, self._archive = writer_id, archive
