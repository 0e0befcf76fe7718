"""``pyetcd backup``: continuous backup and point-in-time recovery (docs/guides/backup/point-in-time-recovery.md)."""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Callable, Sequence

from pyetcd.cli.backup.flags import build_backup_parser
from pyetcd.cli.backup.partial_recovery_flags import usage_problem
from pyetcd.command_line.parser import CommandParser
from pyetcd.command_line.plurals import pluralize
from pyetcd.command_line.termination import exit_on_termination

FAILED = 1


def main(argv: Sequence[str]) -> int:
    """Run a subcommand and return the exit status."""
    parser = build_parser()
    args, flags = parser.parse_known_args(argv)
    if flags and args.run is not _serve:
        command = parser.selected_by(argv)
        command.error(command.describe_unknown(flags[0]))
    if args.run is _history and args.key is None and not args.deleted:
        parser.selected_by(argv).error("the following arguments are required: KEY")
    if args.run is _recover and (problem := usage_problem(args)):
        parser.selected_by(argv).error(problem)
    args.flags = flags
    from pyetcd.backup.errors import BackupError
    from pyetcd.remote_cluster.errors import ClusterError
    from pyetcd.storage.bbolt.reader import CorruptBboltFile

    exit_on_termination()  # `run` and `serve` install their own handlers later.
    try:
        run: Callable[[argparse.Namespace], int] = args.run
        return run(args)
    except (BackupError, ClusterError, CorruptBboltFile) as error:
        print(f"Error: {error}", file=sys.stderr)
        return FAILED


def build_parser() -> CommandParser:
    """Return the parser of ``pyetcd backup``.

    In the parsed arguments, the ``run`` attribute is the function that runs the selected subcommand.
    """
    parser = build_backup_parser()
    handlers = {
        "run": _run,
        "list": _list,
        "restore": _restore,
        "recover": _recover,
        "serve": _serve,
        "ui": _ui,
        "history": _history,
        "check": _check,
    }
    for name, handler in handlers.items():
        parser.commands[name].set_defaults(run=handler)
    return parser


def _run(args: argparse.Namespace) -> int:
    from pyetcd.cli.backup.run import run_backup

    return run_backup(args)


# -- Reading an archive ----------------------------------------------------------------------------------------------


def _list(args: argparse.Namespace) -> int:
    from pyetcd.backup.archive import Archive
    from pyetcd.backup.archive_summary import as_dict, as_text
    from pyetcd.cli.backup.open_archive import open_storage
    from pyetcd.go_compat.sizes import human_bytes

    archive = Archive(open_storage(args))
    if args.json:
        print(json.dumps(as_dict(archive), indent=1))
    else:
        size = human_bytes(sum(archive.sizes.values()))
        files, snapshots = pluralize(len(archive.sizes), "file"), pluralize(len(archive.catalog.bases), "snapshot")
        print(f"{as_text(archive)}\n{size} in {files}, {snapshots}")
    for problem in archive.problems:
        print(f"Warning: {problem}. Run 'pyetcd backup check' to verify the other files.", file=sys.stderr)
    return 0


def _restore(args: argparse.Namespace) -> int:
    from pyetcd.cli.backup.restore import restore

    return restore(args)


def _recover(args: argparse.Namespace) -> int:
    from pyetcd.cli.backup.partial_recovery import recover

    return recover(args)


def _serve(args: argparse.Namespace) -> int:
    from pyetcd.cli.backup.serve import serve_restore_point

    return serve_restore_point(args)


def _ui(args: argparse.Namespace) -> int:
    from pyetcd.cli.backup.ui import serve_ui

    return serve_ui(args)


def _history(args: argparse.Namespace) -> int:
    from pyetcd.cli.backup.history import show_history

    return show_history(args)


def _check(args: argparse.Namespace) -> int:
    from pyetcd.cli.backup.check.command import check

    return check(args)
