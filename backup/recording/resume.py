"""Find the point in an existing archive from which a restarted backup resumes."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from ..archive import Archive
from ..change_file_format import decode_file
from ..errors import CorruptArchive
from ..file_names import BaseSnapshot, ChangeFile
from ..time_to_revision import RevisionTimestamp, read_marks
from .buffer import RECENT_BYTES, ChangeBuffer

RECENT_FILES = 16
"""The maximum number of change files that are read to find the newest changes."""


def repair_end(archive: Archive, report: Callable[[ChangeFile, CorruptArchive], object]) -> Archive:
    """Remove any corrupt data from the end of the archive, and return the reopened Archive.

    The resumed backup requests the removed changes from the source cluster again. The function ``report`` is called
    with each corrupt file and its error.

    Raises BackupError if the archive cannot be opened or a listed file disappears. Raises OSError if a storage
    operation fails.
    """
    while newest := archive.catalog.last_file:
        try:
            archive.verify(newest)
            break
        except CorruptArchive as damage:
            report(newest, damage)
        if _save_intact_blocks(archive, newest) != newest:
            archive.storage.remove(newest.name)
        archive = Archive(archive.storage)
    return archive


def _save_intact_blocks(archive: Archive, file: ChangeFile) -> ChangeFile | None:
    """Copy a corrupt file's leading intact blocks into a new file, and return the new file.

    Return None if the corrupt file does not start with an intact block.
    """
    intact, size = None, 0
    with suppress(CorruptArchive):
        data = archive.storage.read(file.name)
        for end, block in decode_file(data, file, file.name):
            intact, size = file._replace(last=block.last, until=block.marked_at[-1]), end
    if intact:
        archive.storage.write(intact.name, data[:size])
    return intact


def resume_point(archive: Archive) -> tuple[ChangeBuffer, BaseSnapshot | None] | None:
    """Return ``(buffer, snapshot)`` for a restarted backup, or None if the archive's newest timeline has no files.

    ``buffer`` is an empty ChangeBuffer that starts after the last archived revision. ``snapshot`` is the snapshot from
    which that revision can be restored, or None if there is no such snapshot.

    Raises BackupError if the newest change file is corrupt or a listed file disappears. Raises OSError if a file cannot
    be read.
    """
    catalog = archive.catalog
    timeline, newest = catalog.newest_timeline, catalog.last_file
    bases = [each for each in catalog.bases if each.timeline == timeline]
    if newest is None or newest.timeline != timeline:
        if not bases:
            return None
        base = bases[-1]
        return ChangeBuffer(timeline, base.revision, RevisionTimestamp(base.timestamp, base.revision)), base
    start_mark = read_marks(block for _, block in archive.read_blocks(newest))[-1]
    if catalog.idle_marker:
        start_mark = max(start_mark, RevisionTimestamp(catalog.idle_marker.until, newest.last))
    buffer = ChangeBuffer(timeline, newest.last, start_mark, _newest_changes(archive))
    plan = next(catalog.plans(max([newest.last, *(each.revision for each in bases)]), timeline), None)
    return buffer, plan.base if plan else None


def _newest_changes(archive: Archive) -> list[bytes]:
    """Return the last archived changes as serialized WatchResponses.

    A resumed backup looks for these changes in the source cluster's history to detect that the cluster was restored.
    """
    found: list[bytes] = []
    with suppress(CorruptArchive):
        for file in [each for each in reversed(archive.catalog.runs[-1]) if each.last >= each.first][:RECENT_FILES]:
            found[:0] = [block.changes for _, block in archive.read_blocks(file) if block.changes]
            if sum(map(len, found)) >= RECENT_BYTES:
                break
    return found
