"""``pyetcd backup``: continuous backup and point-in-time recovery (docs/guides/backup/point-in-time-recovery.md)."""

from __future__ import annotations

import argparse
import json
import signal
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from types import FrameType
from typing import TYPE_CHECKING, NoReturn

from pyetcd.cli.backup.flags import parser_of_backup
from pyetcd.command_line.parser import CommandParser

if TYPE_CHECKING:
    from pyetcd.backup.archive import Archive

FAILED = 1


def main(arguments: Sequence[str]) -> int:
    """Run a subcommand and return the exit status."""
    parser = build_parser()
    given, flags = parser.parse_known_args(arguments)
    if flags and given.run is not _serve:
        command = parser.selected_by(arguments)
        command.error(command.describe_unknown(flags[0]))
    given.flags = flags
    from pyetcd.backup.errors import BackupError
    from pyetcd.remote_cluster.errors import SourceError
    from pyetcd.storage.bbolt.reader import BrokenFile

    for number in (signal.SIGTERM, signal.SIGHUP):  # `run` and `serve` install their own handlers later.
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, _end)
    try:
        run: Callable[[argparse.Namespace], int] = given.run
        return run(given)
    except (BackupError, SourceError, BrokenFile) as error:
        print(f"Error: {error}", file=sys.stderr)
        return FAILED


def _end(number: int, _: FrameType | None) -> NoReturn:
    """Raise SystemExit so that partial files are removed. The status is what a shell reports for the signal."""
    sys.exit(128 + number)


def build_parser() -> CommandParser:
    """Return the parser of ``pyetcd backup``. The ``run`` attribute of its result is the function of the subcommand."""
    parser = parser_of_backup()
    handlers = {
        "run": _run,
        "list": _list,
        "restore": _restore,
        "serve": _serve,
        "ui": _page,
        "history": _history,
        "check": _check,
    }
    for name, handler in handlers.items():
        parser.commands[name].set_defaults(run=handler)
    return parser


def _run(given: argparse.Namespace) -> int:
    from pyetcd.cli.backup.run import record

    return record(given)


# -- Reading an archive ----------------------------------------------------------------------------------------------


def _list(given: argparse.Namespace) -> int:
    from pyetcd.backup.archive import Archive
    from pyetcd.backup.summary import as_dict, as_text
    from pyetcd.cli.backup.archive import storage_of
    from pyetcd.go_compat.sizes import human_bytes

    archive = Archive(storage_of(given))
    if given.json:
        print(json.dumps(as_dict(archive), indent=1))
    else:
        size = human_bytes(sum(archive.sizes.values()))
        print(f"{as_text(archive)}\n{size} in {len(archive.sizes)} files, {len(archive.timeline.bases)} snapshots")
    return 0


def _restore(given: argparse.Namespace) -> int:
    from pyetcd.backup.archive import with_archive
    from pyetcd.backup.restore_point import past
    from pyetcd.cli.backup.archive import storage_of
    from pyetcd.cli.backup.restore_point import ProgressLine, dated_by, state_of
    from pyetcd.server.datadir.state_at_revision import refuse_existing, write_past

    target = Path(given.output)
    refuse_existing(target)

    def restore(archive: Archive) -> None:
        dated = dated_by(archive, given)
        with past(archive, archive.timeline.way_to(*dated)) as found:
            write_past(state_of(found, ProgressLine()), target)

    with_archive(storage_of(given), restore)
    print(
        f"Wrote {target}. To create a data directory from it, use 'pyetcd snapshot restore' or 'etcdutl snapshot "
        "restore'."
    )
    return 0


def _serve(given: argparse.Namespace) -> int:
    from pyetcd.cli.backup.serve import serve_past

    return serve_past(given)


def _page(given: argparse.Namespace) -> int:
    from pyetcd.cli.backup.ui import serve_page

    return serve_page(given)


def _history(given: argparse.Namespace) -> int:
    from pyetcd.cli.backup.history import show_history

    return show_history(given)


def _check(given: argparse.Namespace) -> int:
    from pyetcd.cli.backup.check.command import check

    return check(given)
