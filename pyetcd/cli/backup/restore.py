"""The ``pyetcd backup restore`` command, which writes a snapshot file for a point in time."""

from __future__ import annotations

import argparse
import os
from pathlib import Path

from pyetcd.backup.archive import Archive, with_archive
from pyetcd.backup.errors import BackupError
from pyetcd.cli.backup.open_archive import open_storage
from pyetcd.cli.backup.restore_point import ProgressLine, open_requested, to_server_state, warn
from pyetcd.server.datadir.state_at_revision import check_not_exists, save_past_state

USUAL_BUMP = 1_000_000_000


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
            f"as in --bump-revision {USUAL_BUMP} --mark-compacted"
        )
    target = Path(os.path.expanduser(args.output))
    check_not_exists(target)
    revision, highest = with_archive(open_storage(args), lambda archive: _write(archive, args, target))
    print(
        f"Wrote {target}. To create a data directory from it, use 'pyetcd snapshot restore' or 'etcdutl snapshot "
        "restore'."
    )
    if not args.bump_revision:
        bump = USUAL_BUMP * (1 + (highest - revision + USUAL_BUMP // 2) // USUAL_BUMP)
        print(
            f"If clients of the original cluster will connect to the restored cluster, pass '--bump-revision {bump} "
            "--mark-compacted' to 'snapshot restore'. Without these options, a client that has already seen a higher "
            "revision will miss changes, and a running Kubernetes API server will keep listing objects that no "
            "longer exist."
        )
    elif revision + args.bump_revision <= highest:
        warn(
            f"the restored cluster starts at revision {revision + args.bump_revision}, but clients may have seen "
            f"revision {highest}. Restore again with a larger --bump-revision"
        )
    else:
        print(f"The restored cluster starts at revision {revision + args.bump_revision}, with no earlier history.")
    return 0


def _write(archive: Archive, args: argparse.Namespace, target: Path) -> tuple[int, int]:
    """Write a snapshot file to ``target``, and return the pair (restored revision, highest revision in the archive)."""
    with open_requested(archive, args) as found:
        state = to_server_state(found, ProgressLine(), omit_compacted=True)
        state.bump = args.bump_revision
        save_past_state(state, target)
    catalog = archive.catalog
    ends = [each.last for each in catalog.stored_revisions] + [each.revision for each in catalog.bases]
    return found.revision, max(ends)
