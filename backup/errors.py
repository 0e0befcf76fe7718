"""What can go wrong with an archive; every text names the file or says what helps."""

from __future__ import annotations


class BackupError(Exception):
    """Ends a command; the text is for the person who gave it."""


class DamagedArchive(BackupError):
    """A file of the archive does not hold what was written there."""


class ForeignArchive(BackupError):
    """The place holds something else: files of others, the archive of another cluster, or one of a later version."""


class ArchiveInUse(BackupError):
    """Another process writes to this archive."""


class WrongKey(BackupError):
    """The key is missing, unreadable, or not the one of this archive."""


class NotArchived(BackupError):
    """The archive cannot tell how it was at that moment or revision; the text names the nearest ones it can.

    ``nearest``: moments that it can, in milliseconds since 1970.
    """

    def __init__(self, text: str, *nearest: int) -> None:
        super().__init__(text)
        self.nearest = nearest


class FileGone(BackupError):
    """A file that was listed is not there any more, because files have been joined meanwhile: list them again."""
