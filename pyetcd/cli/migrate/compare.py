"""The ``pyetcd migrate compare`` command (docs/guides/migration/compare.md)."""

from __future__ import annotations

import argparse
import json
import os
import sys
from contextlib import ExitStack, closing
from typing import TYPE_CHECKING

from pyetcd.command_line.option_types import Integer
from pyetcd.command_line.parser import CommandParser
from pyetcd.remote_cluster.connection_flags import access_from_args, add_connection_flags, split_endpoints

if TYPE_CHECKING:
    from pyetcd.remote_cluster.client import ClusterClient

DIFFERENT, NOT_COMPARED = 1, 2
CONNECT_SECONDS = 8.0


def add_compare(group: CommandParser) -> None:
    parser = group.add_command(
        "compare",
        "Compare the contents of any two clusters",
        """Compare the keys, values, leases, users and roles of two running clusters, without changing either cluster.
        The output names the keys that differ, but never shows a value. The exit status is 0 if the clusters match, 1 if
        they differ, and 2 if they could not be compared.""",
        "pyetcd migrate compare --from http://10.0.0.1:2379 --to http://10.0.0.2:2379",
    )
    add = parser.add_argument
    add("--from", dest="source", required=True, metavar="URL[,URL]", help="Client URLs of the source cluster.")
    add("--to", required=True, metavar="URL[,URL]", help="Client URLs of the target cluster.")
    add(
        "--prefix",
        action="append",
        default=[],
        metavar="PREFIX",
        help="Compare only the keys with this prefix and their leases, and skip users and roles. You can repeat this "
        "option (default: compare everything).",
    )
    add("--revisions", action="store_true", help="Also compare each key's create revision, mod revision and version.")
    add(
        "--limit",
        type=Integer(minimum=0),
        default=100,
        metavar="N",
        help="List at most N keys and N leases for each kind of difference (default: %(default)s).",
    )
    add("--json", action="store_true", help="Print the result as JSON.")
    add_connection_flags(parser, "", "the source")
    add_connection_flags(parser, "to-", "the target")


def compare(args: argparse.Namespace) -> int:
    """Print the differences between two clusters, and return the exit status."""
    from pyetcd.migrate.compare.report import compare_clusters, format_comparison
    from pyetcd.remote_cluster.recent_errors import describe_error

    prefixes = list(map(os.fsencode, args.prefix))
    step = "read the source (--from)"
    try:
        with ExitStack() as stack:
            source = _open(stack, args.source, args, "")
            step = "read the target (--to)"
            target = _open(stack, args.to, args, "to-")
            step = "compare the clusters"
            result = compare_clusters(source, target, prefixes, with_revisions=args.revisions, max_samples=args.limit)
    except Exception as error:  # An uncaught exception would exit with 1, which means that the clusters differ.
        print(f"Error: cannot {step}: {describe_error(error)}", file=sys.stderr)
        return NOT_COMPARED
    print(json.dumps(result, indent=1) if args.json else format_comparison(result))
    return 0 if result["passed"] else DIFFERENT


def _open(stack: ExitStack, urls: str, args: argparse.Namespace, option_prefix: str) -> ClusterClient:
    import grpc

    from pyetcd.migrate.errors import MigrateError
    from pyetcd.migrate.source.range_copy import require_complete_listing
    from pyetcd.remote_cluster.auth import is_access_denied
    from pyetcd.remote_cluster.client import ClusterClient
    from pyetcd.remote_cluster.endpoint_selection import connect

    cluster = stack.enter_context(closing(ClusterClient(split_endpoints(urls), access_from_args(args, option_prefix))))
    try:
        connect(cluster, CONNECT_SECONDS)
        cluster.revision()
    except grpc.RpcError as error:
        if is_access_denied(error):
            raise MigrateError(
                f"{error.details()}. Pass --{option_prefix}user with the name and password of a user with the root role"
            ) from None
        raise
    require_complete_listing(cluster)
    return cluster
