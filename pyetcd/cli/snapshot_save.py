"""The ``pyetcd snapshot save`` command."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from pyetcd.command_line.parser import CommandParser


def add_save(group: CommandParser) -> None:
    """Add the ``save`` subcommand to the parser of ``pyetcd snapshot``."""
    parser = group.add_command(
        "save",
        "Write a snapshot file from the data directory of a stopped member",
        """Write a snapshot file in etcd's format from the data directory of a stopped pyetcd or etcd member. If the
        member crashed, its latest writes may exist only in the write-ahead log (WAL). The snapshot includes those
        writes. The data directory is not modified. To take a snapshot of a running member, use 'etcdctl snapshot save'
        instead.""",
        "pyetcd snapshot save --data-dir default.etcd snapshot.db",
    )
    add = parser.add_argument
    add("filename", type=Path, metavar="FILE", help="The snapshot file to create. It must not exist.")
    add("--data-dir", required=True, metavar="DIR", help="Data directory of the stopped member.")
    add(
        "--wal-dir",
        default="",
        metavar="DIR",
        help="Directory of the write-ahead log (WAL). Pass this option if the member ran with --wal-dir (default: the "
        "WAL is in the data directory).",
    )
    add(
        "--committed-only",
        action="store_true",
        help=(
            "Omit the write-ahead log entries that are not marked as committed in the data directory. This option "
            "affects only members of a multi-node cluster. If the member crashed, the snapshot can then lack writes "
            "that the cluster had acknowledged to clients."
        ),
    )
    parser.set_defaults(run=_save)


def _save(args: argparse.Namespace) -> int:
    from pyetcd.server.offline_snapshot import save_snapshot  # The other subcommands do not need the server.

    saved = save_snapshot(args.data_dir, args.wal_dir, args.filename, committed_only=args.committed_only)
    if saved.unconfirmed:
        entries = "WAL entry was" if saved.unconfirmed == 1 else f"{saved.unconfirmed} WAL entries were"
        effect = (
            "The snapshot omits such entries. If the cluster did commit them, acknowledged writes may be missing."
            if args.committed_only
            else (
                "All WAL entries were applied to the snapshot, so no acknowledged write is lost. The snapshot may "
                "include writes that were never committed. To save only writes that are known to be committed, use "
                "--committed-only."
            )
        )
        print(f"Warning: it is unknown whether the last {entries} committed. {effect}", file=sys.stderr)
    print(f"Snapshot saved at {args.filename} (revision {saved.revision})")
    return 0
