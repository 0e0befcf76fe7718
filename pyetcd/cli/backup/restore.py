"""The ``pyetcd backup restore`` command, which writes a snapshot file for a point in time."""

from __future__ import annotations

import argparse
import os
from pathlib import Path

from pyetcd.backup.archive import Archive, with_archive
from pyetcd.backup.errors import BackupError
from pyetcd.cli.backup.open_archive import open_storage
from pyetcd.cli.backup.restore_point import ProgressLine, open_requested, to_server_state, warn
from pyetcd.server.datadir.revision_bump import CLOCK, ClockBehind, clock_bump
from pyetcd.server.datadir.state_at_revision import check_not_exists, save_past_state


def restore(args: argparse.Namespace) -> int:
    """Run ``pyetcd backup restore``: write a snapshot file from an archive, and print instructions for using the file.

    Raises:
        BackupError: If the options are invalid, or if the archive cannot restore the requested time or revision.
        CorruptBboltFile: If the archived snapshot is not a valid bbolt database.
        OSError: If the output file already exists, or if a file cannot be read or written.
    """
    if bool(args.bump_revision) != args.mark_compacted:
        raise BackupError(
            "--bump-revision and --mark-compacted must be used together, "
            f"as in --bump-revision {CLOCK} --mark-compacted"
        )
    target = Path(os.path.expanduser(args.output))
    check_not_exists(target)
    try:
        revision, bump, highest = with_archive(open_storage(args), lambda archive: _write(archive, args, target))
    except ClockBehind as error:
        raise BackupError(str(error)) from None
    print(
        f"Wrote {target}. To create a data directory from it, use 'pyetcd snapshot restore' or 'etcdutl snapshot "
        "restore'."
    )
    if not bump:
        print(
            "If clients of the original cluster will connect to the restored cluster, pass '--bump-revision "
            f"{_suggest_bump(revision, highest)} --mark-compacted' to 'snapshot restore'. Use that number for this "
            "restore only. Without these options, a client that has already seen a higher revision will miss changes, "
            "and a running Kubernetes API server will keep listing objects that no longer exist."
        )
    elif revision + bump <= highest:
        warn(
            f"the restored cluster starts at revision {revision + bump}, but clients may have seen "
            f"revision {highest}. Restore again with a larger --bump-revision, or with '--bump-revision {CLOCK}'"
        )
    else:
        print(f"The restored cluster starts at revision {revision + bump}, with no earlier history.")
    return 0


def _suggest_bump(revision: int, highest: int) -> int:
    """Return a number, which unlike ``clock`` also works with etcdutl and on several members."""
    try:
        return clock_bump(revision, highest)
    except ClockBehind as error:
        return error.bump


def _write(archive: Archive, args: argparse.Namespace, target: Path) -> tuple[int, int, int]:
    """Write a snapshot file to ``target``, and return (restored revision, bump, highest revision in the archive)."""
    with open_requested(archive, args) as found:
        catalog = archive.catalog
        highest = max([each.last for each in catalog.stored_revisions] + [each.revision for each in catalog.bases])
        state = to_server_state(found, ProgressLine(), omit_compacted=True)
        state.bump = clock_bump(found.revision, highest) if args.bump_revision == CLOCK else args.bump_revision
        save_past_state(state, target)
    return found.revision, state.bump, highest
