"""Resolve a point in time to the revision that was current at that time.

There are two sources of information. A mark records the source's revision, which is polled about once a second. An
arrival records when a change was received, which is shortly after the write, or much later if the backup was not
running. A change therefore happened between the last mark that lacks it and its arrival. If those two times are far
apart, the state between them is unknown.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from pyetcd.pb.backup_pb2 import ArchiveBlock

from .archive import Archive
from .errors import NotRestorable
from .times import format_time, next_second

MAX_ARRIVAL_DELAY_MILLISECONDS = 10_000
"""The maximum time between a mark and an arrival for which the arrival time is trusted."""


class RevisionTimestamp(NamedTuple):
    """The source cluster's revision at a point in time.

    If the time is that at which a change arrived, the source may already have been at a later revision.
    """

    moment: int
    revision: int


class ResolvedRevision(NamedTuple):
    """A revision to restore, with the number of its history and a time at which the revision was current.

    A new history starts whenever the source is restored from an older backup. A history of 0 means the newest history,
    and a time of 0 means any time.
    """

    revision: int
    history: int = 0
    moment: int = 0


class TimeIndex:
    """Maps times to revisions, using the polled revisions (marks) and the arrival times in a few change files.

    Revisions below ``lost`` are missing before these files.
    """

    def __init__(self, marks: list[RevisionTimestamp], arrivals: list[RevisionTimestamp], lost: int) -> None:
        self.marks = sorted(marks)
        self._all = [*marks, *arrivals]
        self._lost = lost

    def revision_at(self, timestamp: int) -> int | None:
        """Return the revision that was current at ``timestamp``, or None if it is unknown."""
        revision = max((each.revision for each in self._all if each.moment <= timestamp), default=-1)
        without_next = max((each.moment for each in self.marks if each.revision <= revision), default=timestamp)
        if revision < 0 or without_next >= timestamp:
            return revision if revision >= 0 else None
        with_next = min((each.moment for each in self._all if each.revision > revision), default=timestamp)
        is_certain = revision >= self._lost and with_next - without_next <= MAX_ARRIVAL_DELAY_MILLISECONDS
        return revision if is_certain else None

    def nearest(self, timestamp: int) -> tuple[int, int]:
        """Return the nearest restorable times before and after ``timestamp``, as whole seconds if possible."""
        before = [each.moment for each in reversed(self.marks) if each.moment <= timestamp] or [timestamp]
        after = [each.moment for each in self.marks if each.moment > timestamp] or [timestamp]
        return (
            next(
                (each for each in (at // 1000 * 1000 for at in before) if self.revision_at(each) is not None), before[0]
            ),
            next((each for each in map(next_second, after) if self.revision_at(each) is not None), after[-1]),
        )


def revision_at(archive: Archive, timestamp: int) -> ResolvedRevision:
    """Return the revision that was current at ``timestamp``. Raises NotRestorable with the nearest restorable times."""
    found, files = archive.timeline.around(timestamp)
    blocks = [block for each in files for _, block in archive.blocks(each)]
    marks = read_marks(blocks)
    if (idle_marker := archive.timeline.idle_marker) and idle_marker.history == found.history:
        marks.append(RevisionTimestamp(idle_marker.until, idle_marker.revision))
    index = TimeIndex(marks, read_arrivals(blocks), found.first - 1 if archive.timeline.follows_gap(found) else 0)
    revision = index.revision_at(timestamp)
    if revision is None:
        before, after = index.nearest(timestamp)
        raise NotRestorable(
            f"cannot restore to {format_time(timestamp)}: "
            f"the archive has a gap from {format_time(before)} to {format_time(after)}. "
            "Use --at with one of those times, or use --revision",
            before,
            after,
        )
    return ResolvedRevision(revision, found.history, timestamp)


def read_marks(blocks: Iterable[ArchiveBlock]) -> list[RevisionTimestamp]:
    return [
        RevisionTimestamp(*each)
        for block in blocks
        for each in zip(block.marked_at, block.marked_revisions, strict=True)
    ]


def read_arrivals(blocks: Iterable[ArchiveBlock]) -> list[RevisionTimestamp]:
    return [
        RevisionTimestamp(*each)
        for block in blocks
        for each in zip(block.arrived_at, block.arrived_revisions, strict=True)
    ]


def is_late(block: ArchiveBlock) -> bool:
    """Return whether the time of any change is unknown, because it arrived long after the last poll before it."""
    marks, known, newest = read_marks([block]), block.first - 1, 0
    for timestamp, revision in read_arrivals([block]):
        while newest + 1 < len(marks) and marks[newest + 1].revision <= known:
            newest += 1
        if timestamp - marks[newest].moment > MAX_ARRIVAL_DELAY_MILLISECONDS:
            return True
        known = revision
    return False
