"""Build and parse the names of an archive's files. The names alone show which revisions and times can be restored.

An archive has two kinds of data files. A base snapshot is a full copy of the cluster's data. A change file holds the
changes of consecutive revisions.

Every file belongs to a numbered timeline, which is a separate sequence of revisions. Two events start a new timeline:

- The cluster is restored from an older backup. The cluster then reuses revision numbers for different changes.
- The clock of the backup machine is changed. Times must never decrease within a timeline.

A base snapshot is named ``base_TIMELINE_REVISION_COMPACTED_AUTH_TIME.db``. COMPACTED is the compact revision, and AUTH
encodes the authentication state (see ``BaseSnapshot``). For example:

    base_0001_000000001234_000000001000_2_20261223T093105.123Z.db

A change file is named ``changes_TIMELINE_FIRST_LAST_SINCE_UNTIL``. The file holds the revisions FIRST to LAST, and
covers the period from SINCE to UNTIL (see ``ChangeFile``). For example:

    changes_0001_000000001235_000000001300_20261223T093105.123Z_20261223T093106.140Z

The name starts with ``late_`` instead of ``changes_`` if the backup received the changes too late to know when they
were written.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import NamedTuple

from .time_format import format_file_time, parse_file_time

_STAMP = r"(\d{8}T\d{6}\.\d{3}Z)"
_BASE = re.compile(rf"base_(\d+)_(\d+)_(\d+)_(\d+)_{_STAMP}\.db")
_CHANGES = re.compile(rf"(changes|late)_(\d+)_(\d+)_(\d+)_{_STAMP}_{_STAMP}")


class BaseSnapshot(NamedTuple):
    """The metadata of a base snapshot, as encoded in the file's name.

    A base snapshot is a full copy of the cluster's data, in the format of the Maintenance API.

    ``auth_state`` encodes the cluster's authentication state in one number. The number is twice the auth revision, plus
    one if authentication was enabled. ``auth_state`` is 0 if the cluster did not report its authentication state.
    """

    timeline: int
    revision: int
    compacted: int
    auth_state: int
    timestamp: int

    @property
    def name(self) -> str:
        created = format_file_time(self.timestamp)
        return f"base_{self.timeline:04}_{self.revision:012}_{self.compacted:012}_{self.auth_state}_{created}.db"

    @property
    def oldest(self) -> int:
        """The oldest revision that can be restored from this snapshot."""
        return max(self.compacted, 1)


class ChangeFile(NamedTuple):
    """The revisions and the period that a change file covers, as encoded in the file's name.

    Attributes:
        timeline: The number of the timeline (a separate sequence of revisions) that the file belongs to.
        first: The first revision in the file.
        last: The last revision in the file. If the file holds no changes, ``last`` is less than ``first``.
        since: The start of the period, as Unix time in milliseconds. Revision ``first`` was written after this time.
        until: The end of the period. All revisions that were written by this time are ``last`` or lower.
        late: True if the times of the file's changes are unknown, because the backup received the changes long after
            they were written.
    """

    timeline: int
    first: int
    last: int
    since: int
    until: int
    late: bool = False

    @property
    def name(self) -> str:
        revisions = f"{self.first:012}_{self.last:012}"
        kind = "late" if self.late else "changes"
        return f"{kind}_{self.timeline:04}_{revisions}_{format_file_time(self.since)}_{format_file_time(self.until)}"


def parse_name(name: str) -> BaseSnapshot | ChangeFile | None:
    """Parse a file name. Return None for a file that is neither a snapshot nor a change file."""
    try:
        return _parse_name(name)
    except ValueError:  # The name has an invalid date.
        return None


def _parse_name(name: str) -> BaseSnapshot | ChangeFile | None:
    if found := _BASE.fullmatch(name):
        timeline, revision, compacted, auth = map(int, found.groups()[:4])
        return BaseSnapshot(timeline, revision, compacted, auth, parse_file_time(found[5]))
    if found := _CHANGES.fullmatch(name):
        timeline, first, last = map(int, found.groups()[1:4])
        return ChangeFile(
            timeline, first, last, parse_file_time(found[5]), parse_file_time(found[6]), found[1] == "late"
        )
    return None


def classify_names(names: Iterable[str]) -> tuple[list[BaseSnapshot], list[ChangeFile], list[ChangeFile]]:
    """Parse an archive's file names into three sorted lists: snapshots, change files, and redundant change files.

    A change file is redundant if a merged file contains its changes.
    """
    named = [parse_name(name) for name in names]
    changes = [each for each in named if isinstance(each, ChangeFile)]
    needed = _drop_merged(changes)
    bases = [each for each in named if isinstance(each, BaseSnapshot)]
    bases.sort(key=lambda each: (each.timeline, each.revision, each.timestamp))
    return bases, needed, sorted(set(changes) - set(needed))


def _drop_merged(changes: list[ChangeFile]) -> list[ChangeFile]:
    """Return the change files sorted by revision and time, without redundant files.

    A file is redundant if another file contains all of its changes.
    """
    kept: list[ChangeFile] = []
    for each in sorted(changes, key=lambda c: (c.timeline, c.first, c.since, -c.last, -c.until)):
        if not (kept and _contains(kept[-1], each)):
            kept.append(each)
    return kept


def _contains(outer: ChangeFile, inner: ChangeFile) -> bool:
    same_timeline = outer.timeline == inner.timeline
    return same_timeline and inner.first >= outer.first and (inner.last, inner.until) <= (outer.last, outer.until)
