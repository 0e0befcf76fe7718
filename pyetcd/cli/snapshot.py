"""The ``pyetcd snapshot`` command, which has the options and the output of ``etcdutl snapshot``.

See docs/protocol/files.md#restore-and-etcdutl.
"""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Callable, Sequence

from pyetcd.base.installation import require_rocksdb
from pyetcd.cli.snapshot_save import add_save
from pyetcd.command_line.parser import CommandParser
from pyetcd.command_line.termination import exit_on_termination
from pyetcd.errors import ConfigError, DiskFailure, sentence
from pyetcd.go_compat.flag_values import ValueSyntaxError, parse_bool, parse_uint
from pyetcd.go_compat.sizes import human_bytes
from pyetcd.operations.config.initial_cluster import single_node_cluster
from pyetcd.operations.config.urls import parse_url, parse_urls
from pyetcd.server.datadir.errors import CannotReadMember, RestoreError
from pyetcd.server.datadir.revision_bump import CLOCK, Bump
from pyetcd.storage.bbolt.reader import CorruptBboltFile
from pyetcd.storage.bbolt.snapshot_file import SnapshotStatus, check_digest, has_digest, read_status

FAILED, BAD_ARGUMENTS = 1, 128
BOOLEAN_FLAGS = ("--skip-hash-check", "--mark-compacted", "--committed-only")
DEFAULT_NAME, DEFAULT_PEER_URL = "default", "http://localhost:2380"


def main(arguments: Sequence[str]) -> int:
    """Run a subcommand, and return the exit status that etcdutl would return."""
    parser = build_parser()
    try:
        args = parser.parse_args(_normalize_boolean_flags(arguments))
    except SystemExit as ending:
        return BAD_ARGUMENTS if ending.code else 0
    except ValueSyntaxError as error:
        print(f"Error: {error}", file=sys.stderr)
        return BAD_ARGUMENTS
    if args.verb != "status":
        require_rocksdb()
    exit_on_termination()
    try:
        run: Callable[[argparse.Namespace], int] = args.run
        return run(args)
    except BrokenPipeError:  # cli/main.py handles a closed pipe.
        raise
    except (
        CorruptBboltFile,
        CannotReadMember,
        RestoreError,
        ConfigError,
        ValueSyntaxError,
        DiskFailure,
        OSError,
    ) as error:
        print(f"Error: {sentence(error)}", file=sys.stderr)
        return FAILED


def _normalize_boolean_flags(arguments: Sequence[str]) -> list[str]:
    """Convert Boolean flags for argparse: ``--flag=true`` becomes ``--flag``, and ``--flag=false`` is dropped.

    Raises ValueSyntaxError if the value of such a flag is not a Boolean, as in ``--flag=maybe``.
    """
    argv = []
    for argument in arguments:
        name, _, value = argument.partition("=")
        if name not in BOOLEAN_FLAGS or not value:
            argv.append(argument)
        elif parse_bool(value):
            argv.append(name)
    return argv


def build_parser() -> CommandParser:
    """Return the parser of ``pyetcd snapshot``."""
    parser = CommandParser(
        "pyetcd snapshot",
        """Create a snapshot file from the data directory of a stopped member, inspect a snapshot file, or restore a
        snapshot file. The 'status' and 'restore' commands also accept files that 'etcdctl snapshot save' or 'pyetcd
        backup restore' wrote. These two commands have the same options and output as in 'etcdutl snapshot'.""",
        """
        pyetcd snapshot save --data-dir default.etcd snapshot.db
        pyetcd snapshot status snapshot.db
        pyetcd snapshot restore snapshot.db --data-dir restored.etcd
        """,
    )
    add_save(parser)
    _add_status(parser)
    _add_restore(parser)
    return parser


def _add_status(group: CommandParser) -> None:
    parser = group.add_command(
        "status",
        "Verify a snapshot file and print its revision and size",
        "Verify a snapshot file, and print its hash, revision, number of keys, size and storage version.",
        "pyetcd snapshot status snapshot.db --write-out table",
    )
    add = parser.add_argument
    add("filename", metavar="FILE", help="The snapshot file.")
    add("-w", "--write-out", choices=sorted(_PRINTERS), default="simple", help="Output format (default: %(default)s).")
    parser.set_defaults(run=_status)


def _add_restore(group: CommandParser) -> None:
    parser = group.add_command(
        "restore",
        "Create a data directory from a snapshot file",
        """Create the data directory for a member of a new cluster from a snapshot file. For a multi-node cluster,
        restore the same file on every member, with the same --initial-cluster and --initial-cluster-token.""",
        """
        pyetcd snapshot restore snapshot.db --data-dir restored.etcd

        # Make Kubernetes and other clients that cache data read it again.
        pyetcd snapshot restore snapshot.db --data-dir restored.etcd \\
          --bump-revision clock --mark-compacted
        """,
    )
    add = parser.add_argument
    add("filename", metavar="FILE", help="The snapshot file.")
    add(
        "--data-dir",
        default="",
        metavar="DIR",
        help="Data directory to create (default: NAME.etcd, where NAME is the value of --name).",
    )
    add(
        "--wal-dir",
        default="",
        metavar="DIR",
        help="Separate directory for the write-ahead log (default: the log is stored in the data directory).",
    )
    add("--name", default=DEFAULT_NAME, help="Name of the restored member (default: %(default)s).")
    add(
        "--initial-cluster",
        default=single_node_cluster(DEFAULT_NAME, [parse_url(DEFAULT_PEER_URL)]),
        metavar="NAME=URL[,NAME=URL]",
        help="Names and peer URLs of all members of the new cluster (default: %(default)s).",
    )
    add(
        "--initial-cluster-token",
        default="etcd-cluster",
        metavar="TOKEN",
        help="Unique token that distinguishes the new cluster from other clusters (default: %(default)s).",
    )
    add(
        "--initial-advertise-peer-urls",
        default=DEFAULT_PEER_URL,
        metavar="URL[,URL]",
        help="Peer URLs of the restored member (default: %(default)s).",
    )
    add(
        "--skip-hash-check",
        action="store_true",
        help="Do not verify the checksum of the snapshot file. Pass this option to restore a database file that was "
        "copied from a data directory, because such a file has no checksum.",
    )
    add(
        "--bump-revision",
        type=_bump,
        default=0,
        metavar="N|clock",
        help="Increase the revision of the restored data by N, so that clients do not see the revision go backward "
        "after the restore (default: %(default)s). For a single-node cluster, 'clock' sets the revision to the Unix "
        "time multiplied by 10000, so that a later restore has a higher revision. Requires --mark-compacted.",
    )
    add(
        "--mark-compacted",
        action="store_true",
        help="After --bump-revision has increased the revision, mark all earlier revisions as compacted. Clients that "
        "watch keys then receive a compaction error and reload their caches. Requires --bump-revision.",
    )
    parser.set_defaults(run=_restore)


def _status(args: argparse.Namespace) -> int:
    if has_digest(args.filename):
        check_digest(args.filename)
    print(_PRINTERS[args.write_out](read_status(args.filename)))
    return 0


def _restore(args: argparse.Namespace) -> int:
    from pyetcd.server.datadir.restore import RestoreOptions, restore

    if bool(args.bump_revision) != args.mark_compacted:
        print("Error: --mark-compacted required if --bump-revision > 0", file=sys.stderr)
        return BAD_ARGUMENTS
    restore(
        RestoreOptions(
            snapshot=args.filename,
            data_dir=args.data_dir or f"{args.name}.etcd",
            wal_dir=args.wal_dir,
            name=args.name,
            initial_cluster=args.initial_cluster,
            initial_cluster_token=args.initial_cluster_token,
            initial_advertise_peer_urls=parse_urls(args.initial_advertise_peer_urls.split(",")),
            skip_hash_check=args.skip_hash_check,
            bump_revision=args.bump_revision,
        )
    )
    return 0


def _bump(text: str) -> Bump:
    try:
        return CLOCK if text == CLOCK else parse_uint(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


# -- Output ---------------------------------------------------------------------------------------------------------


def _cells(status: SnapshotStatus) -> list[tuple[str, str]]:
    return [
        ("hash", f"{status.hash:x}"),
        ("revision", str(status.revision)),
        ("total keys", str(status.total_keys)),
        ("total size", human_bytes(status.total_size)),
        ("version", status.version),
    ]


def _simple(status: SnapshotStatus) -> str:
    return ", ".join(value for _, value in _cells(status))


def _table(status: SnapshotStatus) -> str:
    cells = _cells(status)
    widths = [max(len(name), len(value)) for name, value in cells]
    lines = ["─" * (width + 2) for width in widths]
    names = []
    for (name, _), width in zip(cells, widths, strict=True):
        before = (width - len(name)) // 2
        names.append(f" {' ' * before}{name.upper()}{' ' * (width - len(name) - before)} ")
    values = [f" {value:>{width}} " for (_, value), width in zip(cells, widths, strict=True)]
    return "\n".join(
        left + middle.join(row) + right
        for left, middle, right, row in (
            ("┌", "┬", "┐", lines),
            ("│", "│", "│", names),
            ("├", "┼", "┤", lines),
            ("│", "│", "│", values),
            ("└", "┴", "┘", lines),
        )
    )


def _fields(status: SnapshotStatus) -> str:
    fields = (
        ("Hash", status.hash),
        ("Revision", status.revision),
        ("Keys", status.total_keys),
        ("Size", status.total_size),
        ("Version", status.version),
    )
    return "\n".join(f'"{name}" : {value}' for name, value in fields)


def _json(status: SnapshotStatus) -> str:
    fields = {
        "hash": status.hash,
        "revision": status.revision,
        "totalKey": status.total_keys,
        "totalSize": status.total_size,
        "version": status.version,
    }
    return json.dumps(fields, separators=(",", ":"))


_PRINTERS: dict[str, Callable[[SnapshotStatus], str]] = {
    "simple": _simple,
    "fields": _fields,
    "json": _json,
    "table": _table,
}
