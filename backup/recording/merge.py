"""Merge small change files, up to 100 files or 12 MiB at a time. One file per second would be 86,400 per day."""

from __future__ import annotations

from collections.abc import Iterator

from ..change_files import join
from ..file_names import ChangeFile
from ..storage.storage import Storage
from ..timeline import Timeline

COUNT = 100
MIN_FILES = 10
"""The minimum number of files to merge in a group that cannot grow any more."""
SMALL_BYTES = 1 << 17
"""Files up to this size are merged repeatedly."""
SECOND_BYTES, SECOND_MILLISECONDS = 1 << 20, 5000
"""Larger files, up to this size and duration, are merged only once, as the backup process wrote them."""
MAX_MERGED_BYTES = 12 << 20


def merge_small_files(storage: Storage) -> None:
    """Merge groups of small files. Raises BackupError or OSError, in which case no data is lost.

    The original files are deleted by the next call, so a reader whose listing missed the merged file still finds them.
    """
    sizes = storage.sizes()
    timeline = Timeline(sizes)
    for each in timeline.redundant:
        storage.remove(each.name)
    for run in timeline.runs:
        for small in _groups(run, sizes):
            if _is_full(small, sizes) or (len(small) >= MIN_FILES and small[-1] is not timeline.last):
                merged = small[0]._replace(last=small[-1].last, until=small[-1].until)
                storage.write(merged.name, join(storage.read(each.name) for each in small))


def _groups(run: list[ChangeFile], sizes: dict[str, int]) -> Iterator[list[ChangeFile]]:
    """Yield groups of adjacent small change files that can be merged.

    ``run`` is a sequence of files without missing revisions.

    The first file and files whose changes arrived late are skipped, because their names mark gaps.
    """
    group: list[ChangeFile] = []
    for each in run[1:]:
        if is_small := _is_small(each, sizes[each.name]):
            group.append(each)
        if not is_small or _is_full(group, sizes):
            yield group
            group = []
    yield group


def _is_small(changes: ChangeFile, size: int) -> bool:
    max_bytes = SECOND_BYTES if changes.until - changes.since <= SECOND_MILLISECONDS else SMALL_BYTES
    return size <= max_bytes and not changes.late


def _is_full(group: list[ChangeFile], sizes: dict[str, int]) -> bool:
    return len(group) >= COUNT or sum(sizes[each.name] for each in group) >= MAX_MERGED_BYTES
