"""Finds the restore point for ``--at`` or ``--revision``, and loads its data from the backup archive."""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager
from pathlib import Path

from pyetcd.backup.archive import Archive
from pyetcd.backup.change_file_format import Writes
from pyetcd.backup.errors import BackupError, CorruptArchive
from pyetcd.backup.file_names import BaseSnapshot
from pyetcd.backup.restore_point import RestorePoint, open_with_fallback
from pyetcd.backup.time_format import format_duration, format_time, format_utc_time, now
from pyetcd.backup.time_parser import parse_time
from pyetcd.backup.time_to_revision import LATEST, ResolvedRevision, latest_revision, revision_at
from pyetcd.command_line.terminal import can_redraw
from pyetcd.server.datadir.state_at_revision import PastState, read_revision_range

REFRESH_SECONDS = 0.2


def open_requested(archive: Archive, args: argparse.Namespace) -> AbstractContextManager[RestorePoint]:
    """Verify and open the restore point that the user selected with ``--at`` or with ``--revision`` and ``--timeline``.

    If a snapshot is corrupt, the function prints a warning and uses another snapshot.

    Raises BackupError if the options are invalid, or if the archive cannot restore the requested time or revision.
    Raises OSError if a file cannot be read.
    """
    return open_with_fallback(archive, resolve_revision(archive, args), warn)


def warn(text: str) -> None:
    print(f"Warning: {text}.", file=sys.stderr, flush=True)


def resolve_revision(archive: Archive, args: argparse.Namespace) -> ResolvedRevision:
    """Return the revision to restore, and print to standard error how the options were interpreted."""
    catalog = archive.catalog
    if args.at is None:
        timeline = args.timeline or catalog.timeline_of(args.revision)
        if not args.timeline and len({each.timeline for each in catalog.bases}) > 1:
            print(f"Restoring revision {args.revision} of timeline {timeline}.", file=sys.stderr, flush=True)
        return ResolvedRevision(args.revision, timeline)
    if args.timeline:
        raise BackupError(
            "cannot use --timeline with --at, because --timeline applies only to --revision. Omit --timeline, or use "
            "--revision instead of --at"
        )
    current_time = now()
    latest = latest_revision(archive) if args.at == LATEST else None
    timestamp = latest.timestamp if latest else parse_time(args.at, current_time)
    age = format_duration(abs(current_time - timestamp)) + (" ago" if timestamp <= current_time else " from now")
    print(f"Restoring to {format_time(timestamp)} ({format_utc_time(timestamp)}), {age}", end="", file=sys.stderr)
    try:
        resolved = latest._replace(timestamp=0) if latest else revision_at(archive, timestamp)
        print(f": revision {resolved.revision}", end="", file=sys.stderr)
    finally:
        print(file=sys.stderr, flush=True)  # An error starts on its own line.
    return resolved


class ProgressLine:
    """Shows the progress of a restore on a terminal.

    The progress starts over for each pass through the changes. A restore makes up to two passes: to find the
    compacted key versions, and to write the pages.
    """

    def __init__(self) -> None:
        self._next = 0.0
        self._is_shown = sys.stderr.isatty()

    def track(self, changes: Iterator[Writes], last: int) -> Iterator[Writes]:
        """Yield the changes unmodified, and show the progress. ``last`` is the revision being restored."""
        for each in changes:
            if self._is_shown and time.monotonic() >= self._next:
                self._next = time.monotonic() + REFRESH_SECONDS
                if can_redraw(sys.stderr):
                    text = f"\rrestoring revision {each.revisions[0]} of {last}"
                    print(text, end="\033[K", file=sys.stderr, flush=True)
            yield each
        if can_redraw(sys.stderr):
            print("\r", end="\033[K", file=sys.stderr, flush=True)


def to_server_state(
    restore_point: RestorePoint, progress: ProgressLine | None = None, *, omit_compacted: bool = False
) -> PastState:
    """Convert a restore point to a PastState, from which pyetcd can write a snapshot file or serve the data.

    If ``omit_compacted`` is true, the result saves space by omitting the key versions that the source cluster had
    already compacted.

    Raises CorruptArchive if the archived snapshot has a different revision than its file name says. Raises
    CorruptBboltFile if the snapshot is not a valid bbolt database, and OSError if the snapshot cannot be read.
    """
    leases = restore_point.leases
    check_snapshot_revision(restore_point.archive, restore_point.plan.base, restore_point.base_path)

    def changes() -> Iterator[Writes]:
        return progress.track(restore_point.changes(), restore_point.revision) if progress else restore_point.changes()

    return PastState(
        restore_point.base_path,
        changes,
        restore_point.revision,
        restore_point.compacted,
        leases.ttls,
        leases.live_leases,
        omit_compacted,
    )


def check_snapshot_revision(archive: Archive, base: BaseSnapshot, path: Path) -> None:
    """Raise CorruptArchive if the revision inside a snapshot file differs from the revision in the file's name."""
    if (found := read_revision_range(path).revision) != base.revision:
        raise CorruptArchive(
            f"{archive.path_of(base.name)} is corrupt: the file contains revision {found}, but its name specifies "
            f"revision {base.revision}"
        )
