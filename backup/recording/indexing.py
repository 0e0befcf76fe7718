"""Add a key index for each large file of the archive, including the files that earlier pyetcd versions wrote."""

from __future__ import annotations

import time
from contextlib import suppress

from ..archive import Archive
from ..errors import CorruptArchive
from ..file_names import BaseSnapshot, ChangeFile
from ..key_index import INDEX_PREFIX, RowReader, build_index, index_name
from ..storage.storage import Storage
from .merge_change_files import SMALL_BYTES, is_unmerged

MIN_SNAPSHOT_BYTES = 4 << 20
MIN_REVISIONS = 1000
"""A small change file is indexed only if it has this many revisions."""
ROUND_SECONDS = 20.0
"""The time limit for starting new indexes in one call, so that a large backlog does not delay retention."""


def add_indexes(storage: Storage, read_rows: RowReader) -> None:
    """Build the missing key indexes of an archive, and delete the indexes of files that no longer exist.

    No new index is started after ROUND_SECONDS, so a large backlog takes several calls. ``read_rows`` is a function
    that reads the key revisions that are stored in a snapshot file.

    Raises BackupError if the archive cannot be opened, if a listed file disappears, or if this process has lost the
    archive's lock. Raises OSError if a storage operation fails.
    """
    archive, deadline = Archive(storage), time.monotonic() + ROUND_SECONDS
    for name in archive.sizes:
        if name.startswith(INDEX_PREFIX) and name.removeprefix(INDEX_PREFIX) not in archive.sizes:
            storage.remove(name)
    files: list[BaseSnapshot | ChangeFile] = [*archive.catalog.changes, *archive.catalog.bases]
    for file in reversed(files):
        if index_name(file) not in archive.sizes and needs_index(file, archive.sizes[file.name]):
            if time.monotonic() > deadline:
                return
            with suppress(CorruptArchive):  # Without an index, every reader of the file reports the corruption.
                storage.write(index_name(file), build_index(archive, file, read_rows).data)


def needs_index(file: BaseSnapshot | ChangeFile, size: int) -> bool:
    """Return whether an archive file needs a key index.

    Only large files need an index, because a query can read a small file in full. A file that is waiting to be merged
    gets no index, because the merge replaces the file.
    """
    if isinstance(file, BaseSnapshot):
        return size >= MIN_SNAPSHOT_BYTES
    count = file.last - file.first + 1
    return count > 0 and (size > SMALL_BYTES or count >= MIN_REVISIONS) and not is_unmerged(file, size)
