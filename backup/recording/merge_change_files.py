"""Merge small change files, up to 100 files or 12 MiB at a time.

The backup writes up to one file per second, so without merging, the archive could grow by 86,400 files per day.
"""

from __future__ import annotations

from collections.abc import Iterator

from ..archive import Archive
from ..change_file_format import merge_files
from ..errors import CorruptArchive
from ..file_names import ChangeFile
from ..manifest import RevisionSpan, union
from ..storage.storage import Storage

MAX_FILES = 100
MIN_FILES = 10
"""The minimum number of files to merge in a group that cannot grow any more."""
SMALL_BYTES = 1 << 17
"""Files up to this size are merged repeatedly."""
UNMERGED_BYTES, UNMERGED_MILLISECONDS = 1 << 20, 5000
"""Larger files, up to this size and duration, are merged only once, as the backup process wrote them."""
MAX_MERGED_BYTES = 12 << 20


def merge_small_files(storage: Storage) -> None:
    """Merge groups of small change files into larger files.

    The original files are not deleted until the next call, so that a reader that has already listed them rarely has to
    list the archive again.

    A group with a corrupt file is skipped. The function merges the other groups, and then raises CorruptArchive. Other
    failures raise BackupError or OSError. No failure loses data.
    """
    archive, damage = Archive(storage), list[CorruptArchive]()
    catalog, sizes = archive.catalog, archive.sizes
    originals: dict[ChangeFile | None, list[ChangeFile]] = {}
    for each in catalog.redundant:
        originals.setdefault(catalog.container_of(each), []).append(each)
    for merged, parts in originals.items():
        try:
            _delete_originals(archive, merged, parts)
        except CorruptArchive as problem:
            damage.append(problem)
    for small in (group for run in catalog.runs for group in _groups(run, sizes)):
        if _is_full(small, sizes) or (len(small) >= MIN_FILES and small[-1] is not catalog.last_file):
            merged = small[0]._replace(last=small[-1].last, until=small[-1].until)
            try:
                storage.write(merged.name, merge_files(map(archive.read_verified, small)))
            except CorruptArchive as problem:
                damage.append(problem)
    if damage:
        raise damage[0]


def _delete_originals(archive: Archive, merged: ChangeFile | None, parts: list[ChangeFile]) -> None:
    """Verify the merged file, and then delete the original files, which are listed in ``parts``.

    If the merged file is corrupt, the function keeps the original files and raises CorruptArchive.
    """
    if merged:
        try:
            archive.verify(merged)
        except CorruptArchive:
            # Delete the corrupt file only if the original files still hold all of its revisions.
            if union(RevisionSpan(*each[:3]) for each in parts) == union([RevisionSpan(*merged[:3])]):
                archive.storage.remove(merged.name)
            raise
    for each in parts:
        archive.storage.remove(each.name)


def _groups(run: list[ChangeFile], sizes: dict[str, int]) -> Iterator[list[ChangeFile]]:
    """Split ``run`` into groups of adjacent small files to merge.

    ``run`` is a list of change files without missing revisions, and ``sizes`` maps file names to sizes. Some of the
    yielded groups may be empty.
    """
    group: list[ChangeFile] = []
    # Two kinds of files are never merged, because ``find_gaps`` needs their names. The name of the first file shows the
    # cause and the end of any preceding gap. A ``late_`` name, which ``_is_small`` rejects, shows that the times of the
    # file's changes are unknown.
    for each in run[1:]:
        if is_small := _is_small(each, sizes[each.name]):
            group.append(each)
        if not is_small or _is_full(group, sizes):
            yield group
            group = []
    yield group


def is_unmerged(file: ChangeFile, size: int) -> bool:
    """Return whether a change file is waiting to be merged, which means that it is small and covers only a few seconds.

    A file whose changes have unknown times (``file.late``) is never merged, so the result for that file is False.
    """
    return file.until - file.since <= UNMERGED_MILLISECONDS and size <= UNMERGED_BYTES and not file.late


def _is_small(file: ChangeFile, size: int) -> bool:
    return is_unmerged(file, size) or (size <= SMALL_BYTES and not file.late)


def _is_full(group: list[ChangeFile], sizes: dict[str, int]) -> bool:
    return len(group) >= MAX_FILES or sum(sizes[each.name] for each in group) >= MAX_MERGED_BYTES
