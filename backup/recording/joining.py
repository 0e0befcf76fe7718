"""A file a second would be 86,400 a day: small ones are joined, a hundred at a time."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import groupby

from ..blocks import join
from ..names import Changes
from ..storage.storage import Storage
from ..timeline import Timeline

COUNT = 100
FEWEST = 10
"""So many are worth joining where no more can follow."""
SMALL_BYTES = 1 << 17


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
            if len(small) >= (COUNT if small[-1] is timeline.last else FEWEST):
                joined = small[0]._replace(last=small[-1].last, until=small[-1].until)
                storage.write(joined.name, join(storage.read(each.name) for each in small))


def _groups(run: list[Changes], sizes: dict[str, int]) -> Iterator[list[Changes]]:
    """Return small neighbours, without the late ones and the first of a run: their names tell where gaps end."""
    for is_small, group in groupby(run[1:], lambda each: not each.late and sizes[each.name] <= SMALL_BYTES):
        if is_small:
            files = list(group)
            yield from (files[at : at + COUNT] for at in range(0, len(files), COUNT))
