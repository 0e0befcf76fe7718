"""Resolves ``--at`` and ``--revision`` to a restore point, and prepares its data for the server."""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Iterator

from pyetcd.backup.archive import Archive
from pyetcd.backup.blocks import Change
from pyetcd.backup.restore_point import RestorePoint
from pyetcd.backup.time_to_revision import ResolvedRevision, revision_at
from pyetcd.backup.times import now, parse_moment, shown, shown_in_utc, shown_length
from pyetcd.server.datadir.state_at_revision import PastState

LATEST = "latest"
SHOWN_SECONDS = 0.2


def dated_by(archive: Archive, given: argparse.Namespace) -> ResolvedRevision:
    """Return the revision to restore. For ``--at``, print to standard error how the time was interpreted."""
    if given.at is None:
        return ResolvedRevision(given.revision)
    present = now()
    moment = archive.timeline.until if given.at == LATEST else parse_moment(given.at, present)
    said = f"Restoring to {shown(moment)} ({shown_in_utc(moment)}), {shown_length(present - moment)} ago"
    print(said, end=": ", file=sys.stderr, flush=True)
    dated = revision_at(archive, moment)
    print(f"revision {dated.revision}", file=sys.stderr, flush=True)
    return dated


class ProgressLine:
    """Shows the progress of a restore on a terminal. The changes are read twice: to count pages and to write them."""

    def __init__(self) -> None:
        self._next = 0.0
        self._is_shown = sys.stderr.isatty()

    def over(self, changes: Iterator[Change], last: int) -> Iterator[Change]:
        """Yield the changes, and show their progress toward the revision ``last``."""
        for each in changes:
            if self._is_shown and time.monotonic() >= self._next:
                self._next = time.monotonic() + SHOWN_SECONDS
                print(f"\rrestoring revision {each[0]} of {last}", end="\033[K", file=sys.stderr, flush=True)
            yield each
        if self._is_shown:
            print("\r", end="\033[K", file=sys.stderr, flush=True)


def state_of(found: RestorePoint, progress: ProgressLine | None = None) -> PastState:
    """Convert a restore point to the form that the server uses to write a snapshot file or to serve the data."""
    leases = found.leases

    def changes() -> Iterator[Change]:
        return progress.over(found.changes(), found.revision) if progress else found.changes()

    return PastState(found.base, changes, found.revision, found.compacted, leases.seconds, leases.living_after)
