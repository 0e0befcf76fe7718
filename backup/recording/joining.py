"""A file a second would be 86,400 a day: they are joined, a hundred at a time or up to twelve megabytes."""

from __future__ import annotations

from collections.abc import Iterator

from ..blocks import join
from ..names import Changes
from ..storage.storage import Storage
from ..timeline import Timeline

COUNT = 100
FEWEST = 10
"""So many are worth joining where no more can follow."""
SMALL_BYTES = 1 << 17
"""Files of this size are joined again and again."""
SECOND_BYTES, SECOND_MILLISECONDS = 1 << 20, 5000
"""Larger ones are joined once, as the recorder has written them."""
JOINED_BYTES = 12 << 20


def join_small(storage: Storage) -> None:
    """Join small files where there are many.  Raises BackupError, OSError; then nothing is lost.

    The parts are removed at the next call: a reader whose listing has just missed the joined file still finds them.
    """
    sizes = storage.sizes()
    timeline = Timeline(sizes)
    for each in timeline.spare:
        storage.remove(each.name)
    for run in timeline.runs:
        for small in _groups(run, sizes):
            if _is_full(small, sizes) or (len(small) >= FEWEST and small[-1] is not timeline.last):
                joined = small[0]._replace(last=small[-1].last, until=small[-1].until)
                storage.write(joined.name, join(storage.read(each.name) for each in small))


def _groups(run: list[Changes], sizes: dict[str, int]) -> Iterator[list[Changes]]:
    """Return small neighbours, without the late ones and the first of a run: their names tell where gaps end."""
    group: list[Changes] = []
    for each in run[1:]:
        if is_small := _is_small(each, sizes[each.name]):
            group.append(each)
        if not is_small or _is_full(group, sizes):
            yield group
            group = []
    yield group


def _is_small(changes: Changes, size: int) -> bool:
    most = SECOND_BYTES if changes.until - changes.since <= SECOND_MILLISECONDS else SMALL_BYTES
    return size <= most and not changes.late


def _is_full(group: list[Changes], sizes: dict[str, int]) -> bool:
    return len(group) >= COUNT or sum(sizes[each.name] for each in group) >= JOINED_BYTES
