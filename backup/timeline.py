"""Derive an archive's restorable ranges and gaps from the names of its files."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from itertools import pairwise
from typing import NamedTuple

from .errors import NotRestorable
from .file_names import BaseSnapshot, ChangeFile, read_names
from .times import format_time, next_second


class IdleMarker(NamedTuple):
    """Records that the source cluster was still at ``revision`` at time ``until``. No change file covers idle time."""

    history: int
    revision: int
    until: int


class RestorePlan(NamedTuple):
    """The plan for restoring a revision: a base snapshot, and the change files to apply."""

    base: BaseSnapshot
    changes: list[ChangeFile]
    revision: int


class RestorableRange(NamedTuple):
    """A range of consecutive revisions that can be restored, and the period in which they were current."""

    history: int
    first: int
    last: int
    since: int
    until: int


class Gap(NamedTuple):
    """A period for which the archive cannot restore a point in time.

    Revisions ``first`` to ``last`` are lost. If ``last`` is less than ``first``, only the times are unknown.
    """

    since: int
    until: int
    first: int = 1
    last: int = 0

    @property
    def cause(self) -> str:
        """A human-readable reason for the gap."""
        if self.last >= self.first:
            return (
                f"revisions {self.first} to {self.last} are lost: they were compacted before the backup received them"
            )
        return "the changes in this period arrived late, so their times are unknown; restore with --revision"


class Timeline:
    """The snapshots and change files of an archive, and the revisions and times that they can restore.

    ``idle_marker`` extends the timeline if nothing has changed since the last file.
    """

    def __init__(self, names: Iterable[str], idle_marker: IdleMarker | None = None) -> None:
        self.bases, self.changes, self.redundant = read_names(names)
        self.idle_marker = idle_marker
        self.runs = _runs(self.changes)

    @property
    def history(self) -> int:
        """The number of the newest revision history, or 0 if the archive is empty.

        A new history starts whenever the source cluster is restored from an older backup.
        """
        return max([each.history for each in self.bases[-1:]] + [each.history for each in self.changes[-1:]], default=0)

    @property
    def last(self) -> ChangeFile | None:
        """The newest change file."""
        return self.changes[-1] if self.changes else None

    @property
    def until(self) -> int:
        """The latest restorable time, or 0 if there is none."""
        return max(self.changes[-1].until if self.changes else 0, self.idle_marker.until if self.idle_marker else 0)

    # -- restoring a revision ----------------------------------------------------------------------------------------

    def plan_restore(self, revision: int, history: int = 0, moment: int = 0) -> RestorePlan:
        """Return the snapshot and the change files that restore a revision.

        The revision is taken from the given history, or else from the newest history that has the revision.

        If ``moment`` is set, users and roles are restored as of that time. Raises NotRestorable.
        """
        histories = [history] if history else sorted({each.history for each in self.bases}, reverse=True)
        for each in histories:
            if plan := self._plan_in_timeline(each, revision, moment):
                return plan
        raise NotRestorable(f"revision {revision} is not in the archive: {self._describe_nearest(revision)}")

    def _plan_in_timeline(self, history: int, revision: int, timestamp: int) -> RestorePlan | None:
        bases = [base for base in self.bases if base.history == history]
        before = [base for base in bases if base.revision <= revision]
        for base in sorted(before, key=lambda base: (not timestamp or base.moment <= timestamp, base), reverse=True):
            if (changes := self._changes_between(base, revision)) is not None:
                return RestorePlan(base, changes, revision)
        return next(
            (RestorePlan(base, [], revision) for base in bases if base.oldest <= revision < base.revision), None
        )

    def _changes_between(self, base: BaseSnapshot, revision: int) -> list[ChangeFile] | None:
        """Return the files from a base snapshot to a revision, plus the next file. Return None if there is a gap."""
        for run in self.runs:
            if run[0].history == base.history and run[0].first - 1 <= base.revision <= run[-1].last:
                if revision > run[-1].last:
                    return None
                begin = next(at for at, each in enumerate(run) if each.last >= base.revision)
                end = next((at for at, each in enumerate(run) if each.first > revision + 1), len(run))
                return run[begin : end + 1]
        return [] if revision == base.revision else None

    def _describe_nearest(self, revision: int) -> str:
        known = [(each.first, each.last) for each in self.restorable_ranges() if each.history == self.history]
        if not known:
            return "the archive has no snapshot yet"
        nearest = min((end for each in known for end in each), key=lambda end: abs(end - revision))
        return f"the nearest restorable revision is {nearest}"

    def origins(self, history: int) -> list[BaseSnapshot]:
        """Return the snapshots that cannot be reached by applying changes to an earlier snapshot."""
        found: list[BaseSnapshot] = []
        for base in self.bases:
            if base.history == history and not any(
                self._changes_between(each, base.revision) is not None for each in found
            ):
                found.append(base)
        return found

    # -- restorable ranges and gaps ----------------------------------------------------------------------------------

    def restorable_ranges(self) -> list[RestorableRange]:
        """Return the restorable ranges, oldest first."""
        found: list[RestorableRange] = []
        for each in sorted([*self._ranges_with_changes(), *self._snapshot_only_ranges()]):
            if found and found[-1].history == each.history and each.first <= found[-1].last + 1:
                before = found.pop()
                last, until = max(before.last, each.last), max(before.until, each.until)
                each = RestorableRange(each.history, before.first, last, before.since, until)
            found.append(each)
        return found

    def _ranges_with_changes(self) -> Iterator[RestorableRange]:
        """Yield a restorable range for each gapless sequence of change files that has a snapshot.

        A range starts at its oldest snapshot.
        """
        for run in self.runs:
            history, last = run[0].history, run[-1].last
            bases = [
                base for base in self.bases if base.history == history and run[0].first - 1 <= base.revision <= last
            ]
            if bases:
                since = run[0].since if run is self.runs[0] else run[0].until  # after a gap, ``since`` predates the gap
                until = self.until if run is self.runs[-1] else run[-1].until
                yield RestorableRange(history, min(base.oldest for base in bases), last, since, until)

    def _snapshot_only_ranges(self) -> Iterator[RestorableRange]:
        """Yield the range that each snapshot can restore without any change files."""
        for base in self.bases:
            yield RestorableRange(base.history, base.oldest, base.revision, base.moment, base.moment)

    def gaps(self) -> list[Gap]:
        """Return the gaps, oldest first."""
        late = {Gap(each.since, self._mark_after(each.since)) for each in self.changes if each.late}
        ranges = self.restorable_ranges()
        return sorted([*late, *(gap for pair in pairwise(ranges) if (gap := _gap_between(*pair)))])

    def _mark_after(self, timestamp: int) -> int:
        """Return the next time at which a change file ends.

        A long backlog spans several files with the same start time.
        """
        at = bisect_right(self.changes, timestamp, key=lambda each: each.until)
        return self.changes[at].until if at < len(self.changes) else self.until

    # -- restoring a point in time -----------------------------------------------------------------------------------

    def around(self, timestamp: int) -> tuple[ChangeFile, list[ChangeFile]]:
        """Return the change file that covers ``timestamp``, and all files needed to find the revision at that time.

        Raises NotRestorable.
        """
        at = bisect_right(self.changes, timestamp, key=lambda each: each.since) - 1
        if at < 0:
            beginning = f"begins at {format_time(next_second(self.changes[0].since))}" if self.changes else "is empty"
            raise NotRestorable(f"cannot restore to {format_time(timestamp)}: the archive {beginning}")
        if timestamp > self.until:
            raise NotRestorable(
                f"cannot restore to {format_time(timestamp)}: the archive ends at {format_time(self.until)}. "
                "Use an earlier time or --at latest"
            )
        found = self.changes[at]
        begin = bisect_left(self.changes, found.since, key=lambda each: each.since) - 1
        return found, [each for each in self.changes[max(begin, 0) : at + 2] if each.history == found.history]

    def follows_gap(self, changes: ChangeFile) -> bool:
        """Return whether revisions are missing directly before this change file."""
        return any(run[0] is changes for run in self.runs[1:])


def _runs(changes: list[ChangeFile]) -> list[list[ChangeFile]]:
    """Split change files into sequences without missing revisions.

    Files can overlap if an upload from a replaced writer arrived late.
    """
    runs: list[list[ChangeFile]] = []
    for each in changes:
        if runs and each.history == runs[-1][-1].history and each.first <= runs[-1][-1].last + 1:
            runs[-1].append(each)
        else:
            runs.append([each])
    return runs


def _gap_between(before: RestorableRange, after: RestorableRange) -> Gap | None:
    if before.history != after.history:
        return Gap(before.until, after.since)
    return Gap(before.until, after.since, before.last + 1, after.first - 1)
