"""Resolves ``--at`` and ``--revision`` to a restore point, and prepares its data for the server."""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Iterator

from pyetcd.backup.archive import Archive
from pyetcd.backup.change_files import Change
from pyetcd.backup.restore_point import RestorePoint
from pyetcd.backup.time_to_revision import ResolvedRevision, revision_at
from pyetcd.backup.times import format_duration, format_time, format_utc_time, now, parse_time
from pyetcd.server.datadir.state_at_revision import PastState

LATEST = "latest"
REFRESH_SECONDS = 0.2


def resolve_revision(archive: Archive, args: argparse.Namespace) -> ResolvedRevision:
    """Return the revision to restore. For ``--at``, print to standard error how the time was interpreted."""
    if args.at is None:
        return ResolvedRevision(args.revision)
    current_time = now()
    timestamp = archive.timeline.until if args.at == LATEST else parse_time(args.at, current_time)
    age = format_duration(current_time - timestamp)
    description = f"Restoring to {format_time(timestamp)} ({format_utc_time(timestamp)}), {age} ago"
    print(description, end=": ", file=sys.stderr, flush=True)
    resolved = revision_at(archive, timestamp)
    print(f"revision {resolved.revision}", file=sys.stderr, flush=True)
    return resolved


class ProgressLine:
    """Shows the progress of a restore on a terminal.

    A restore reads the changes twice: first to count the database pages, and then to write the pages.
    """

    def __init__(self) -> None:
        self._next = 0.0
        self._is_shown = sys.stderr.isatty()

    def over(self, changes: Iterator[Change], last: int) -> Iterator[Change]:
        """Yield the changes unmodified, and show the progress toward the final revision ``last``."""
        for each in changes:
            if self._is_shown and time.monotonic() >= self._next:
                self._next = time.monotonic() + REFRESH_SECONDS
                print(f"\rrestoring revision {each[0]} of {last}", end="\033[K", file=sys.stderr, flush=True)
            yield each
        if self._is_shown:
            print("\r", end="\033[K", file=sys.stderr, flush=True)


def to_server_state(restore_point: RestorePoint, progress: ProgressLine | None = None) -> PastState:
    """Convert a restore point to the form that the server uses to write a snapshot file or to serve the data."""
    leases = restore_point.leases

    def changes() -> Iterator[Change]:
        return progress.over(restore_point.changes(), restore_point.revision) if progress else restore_point.changes()

    return PastState(
        restore_point.base,
        changes,
        restore_point.revision,
        restore_point.compacted,
        leases.seconds,
        leases.live_leases,
    )
