"""Order the files of an archive so that each archived change is read from exactly one file."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from .file_names import BaseSnapshot, ChangeFile
from .restorable_ranges import Catalog


class Segment(NamedTuple):
    """The part of an archive file that holds the revisions from ``first`` to ``last``."""

    file: BaseSnapshot | ChangeFile
    first: int
    last: int


def list_segments(catalog: Catalog) -> list[Segment]:
    """Return the archive's segments, oldest first. A segment is a range of revisions to read from one file.

    If a revision is in both a snapshot and a change file, the revision is read from the change file.
    """
    timelines = {each.timeline for each in catalog.bases} | {run[0].timeline for run in catalog.runs}
    return [segment for timeline in sorted(timelines) for segment in _segments_of(catalog, timeline)]


def _segments_of(catalog: Catalog, timeline: int) -> Iterator[Segment]:
    bases, known = [each for each in catalog.bases if each.timeline == timeline], 0
    for run in catalog.runs:
        if run[0].timeline == timeline:
            yield from _from_snapshots(bases, known + 1, run[0].first - 1)
            for file in run:
                if (first := max(file.first, known + 1)) <= file.last:
                    yield Segment(file, first, file.last)
                known = max(known, file.last)
    if bases:
        yield from _from_snapshots(bases, known + 1, bases[-1].revision)


def _from_snapshots(bases: list[BaseSnapshot], first: int, last: int) -> Iterator[Segment]:
    for base in bases:
        if first <= (end := min(base.revision, last)):
            yield Segment(base, first, end)
            first = end + 1
