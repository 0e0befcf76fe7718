"""A file a second would be 86,400 a day: small ones are joined, a hundred at a time."""

from __future__ import annotations

from ..blocks import join
from ..names import Changes
from ..storage.storage import Storage
from ..timeline import Timeline

COUNT = 100
SMALL_BYTES = 1 << 17


def join_small(storage: Storage) -> None:
    """Join the newest small files when there are many.  Raises FileGone, OSError; then nothing is lost.

    The joined file is there before the others go, and readers leave out what it contains.
    """
    sizes = storage.sizes()
    timeline = Timeline(sizes)
    small: list[Changes] = []
    for changes in reversed(timeline.runs[-1] if timeline.runs else []):
        if changes.late or sizes[changes.name] > SMALL_BYTES:  # times of late ones are told by their names
            break
        small.insert(0, changes)
    if len(small) >= COUNT:
        first, last = small[0], small[-1]
        joined = Changes(first.history, first.first, last.last, first.since, last.until)
        storage.write(joined.name, join(storage.read(each.name) for each in small))
        for each in small:
            storage.remove(each.name)
