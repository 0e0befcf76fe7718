"""The ``pyetcd migrate replace status`` command.

If another ``pyetcd migrate replace`` process is replacing members, the command asks that process for the status.
Otherwise, the command reads the state file and queries the cluster.
"""

from __future__ import annotations

import argparse
import json
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pyetcd.remote_cluster.connection_flags import access_from_args

if TYPE_CHECKING:
    from pyetcd.migrate.methods.replace.membership import MembershipClient
    from pyetcd.migrate.methods.replace.state_file import ReplacementState


def connect_membership(args: argparse.Namespace, record: ReplacementState) -> MembershipClient:
    """Return a client for the cluster's membership API.

    The client connects to the endpoints in the state file. If the file has none, the client uses the ``--from`` URLs.
    """
    from pyetcd.migrate.errors import MigrateError
    from pyetcd.migrate.methods.replace.membership import MembershipClient

    endpoints = record.resolve_endpoints(args.source)
    if not endpoints:
        raise MigrateError("no cluster specified; pass --from with the client URL of a member")
    return MembershipClient(endpoints, access_from_args(args), record.cluster_id)


def show_status(args: argparse.Namespace, _: list[str]) -> int:
    """Print the status once, or continuously with ``--watch``."""
    status = partial(_read_status, args)
    if args.watch:
        from pyetcd.migrate.methods.replace.status_display import ReplacementRenderer
        from pyetcd.migrate.ui.terminal import watch

        watch(status, ReplacementRenderer(), args.json)
        return 0
    result = status()
    if args.json:
        print(json.dumps(result))
        return 0
    warnings = result.pop("warnings", ())
    result["exchanges"] = ", ".join(map(_format_pair, result["exchanges"]))
    print("\n".join(f"{name}: {_format_value(value)}" for name, value in result.items()))
    for warning in warnings:
        print(f"warnings: {warning}")
    return 0


def _read_status(args: argparse.Namespace) -> dict[str, Any]:
    from pyetcd.migrate.runner.control_socket import NotRunning, send_command

    try:
        return send_command(Path(args.data_dir), "status", timeout=30)
    except NotRunning:
        return {"running": False, **_status_from_cluster(args)}


def _status_from_cluster(args: argparse.Namespace) -> dict[str, Any]:
    """Build the status from the state file and from the cluster. Use this if no process is replacing members."""
    from pyetcd.migrate.errors import MigrateError
    from pyetcd.migrate.methods.replace.state_file import read_replacement
    from pyetcd.migrate.methods.replace.status import summary

    record = read_replacement(Path(args.data_dir))
    if not record.pairs:
        raise MigrateError(f"no rolling replacement state found in {args.data_dir}")
    membership = connect_membership(args, record)
    try:
        return summary(record, membership.poll())
    except MigrateError as error:
        return {**summary(record, None), "cluster": str(error)}
    finally:
        membership.close()


def _format_value(value: Any) -> str:
    if isinstance(value, dict):
        return ", ".join(f"{name} ({each})" for name, each in value.items())
    return value if isinstance(value, str) else json.dumps(value)


def _format_pair(result: dict[str, str]) -> str:
    next_action = f" (next: {result['next']})" if result.get("next") else ""
    return f"{result['joins']} replaces {result['leaves'] or 'no member'}{next_action}"
