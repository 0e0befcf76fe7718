"""Archive errors. Every message names the file or says what to do next."""

from __future__ import annotations


class BackupError(Exception):
    """An error that ends a command. The message is meant for the user."""


class CorruptArchive(BackupError):
    """A file in the archive is corrupt."""


class ArchiveMismatch(BackupError):
    """The location holds unrelated files, the archive of another cluster, or an archive in a newer format."""


class ArchiveInUse(BackupError):
    """Another process writes to this archive."""


class EncryptionKeyError(BackupError):
    """The encryption key is missing or unreadable, or it does not match this archive."""


class NotRestorable(BackupError):
    """The archive cannot restore the requested time or revision. The message says what can be restored instead.

    If the requested time is in a gap, ``nearest`` holds the nearest restorable times before and after the gap, as Unix
    time in milliseconds.
    """

    def __init__(self, text: str, *nearest: int) -> None:
        super().__init__(text)
        self.nearest = nearest


class ArchiveFileMissing(BackupError):
    """The error for an archive file that no longer exists, for example because the file was merged into another file.

    The caller should list the archive's files again.
    """
