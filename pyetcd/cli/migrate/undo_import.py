"""The ``pyetcd migrate undo-import`` command."""

import argparse

from pyetcd.base.installation import require_rocksdb
from pyetcd.command_line.parser import CommandParser
from pyetcd.command_line.termination import exit_on_termination
from pyetcd.errors import DiskFailure


def add_undo_import(group: CommandParser) -> None:
    parser = group.add_command(
        "undo-import",
        "Return a data directory that pyetcd has imported to etcd",
        """Convert the data directory of a stopped member back to etcd's format, after an in-place migration. The
        member keeps its identity and all writes. Afterward, start etcd with its usual flags.

        The command deletes no data, and needs free disk space for one copy of the database.""",
        "pyetcd migrate undo-import --data-dir /var/lib/etcd",
    )
    parser.add_argument("--data-dir", required=True, metavar="DIR", help="Data directory of the stopped member.")
    parser.add_argument(
        "--wal-dir",
        default="",
        metavar="DIR",
        help="The member's --wal-dir (default: the write-ahead log is in the data directory).",
    )


def run_undo_import(args: argparse.Namespace) -> int:
    require_rocksdb()
    from pyetcd.migrate.errors import MigrateError
    from pyetcd.server.datadir.errors import CannotReadMember
    from pyetcd.server.undo_import import undo_import

    exit_on_termination()
    try:
        undone = undo_import(args.data_dir, args.wal_dir)
    except (CannotReadMember, DiskFailure) as error:
        raise MigrateError(f"cannot return {args.data_dir} to etcd: {error}") from None
    if undone is None:
        print(f"{args.data_dir} already has etcd's format. Start etcd with its usual flags.")
        return 0
    version = undone.cluster_version.rpartition(".")[0]
    print(f"{args.data_dir} has etcd's format again, at revision {undone.revision}.")
    print(f"Start etcd {version}, the cluster's version," if version else "Start etcd", "with its usual flags.")
    print(f"When etcd runs, you can delete {' and '.join(undone.leftovers)}.")
    return 0
