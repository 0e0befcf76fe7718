"""The ``pyetcd migrate replace status`` command. It queries the replacement process, or the cluster if none runs."""

from __future__ import annotations

import argparse
import json
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pyetcd.cli.migrate.flags import access_of

if TYPE_CHECKING:
    from pyetcd.migrate.replace.membership import Membership
    from pyetcd.migrate.replace.state_file import ReplaceRecord


def membership_of(given: argparse.Namespace, record: ReplaceRecord) -> Membership:
    """Return a client for the cluster's membership API, using the saved endpoints or those of ``--from``."""
    from pyetcd.migrate.errors import MigrateError
    from pyetcd.migrate.replace.membership import Membership

    endpoints = record.way_in(given.source)
    if not endpoints:
        raise MigrateError("no cluster specified; pass --from with the client URL of a member")
    return Membership(endpoints, access_of(given), record.cluster_id)


def show_status(given: argparse.Namespace, _: list[str]) -> int:
    """Print the status once, or continuously with ``--watch``."""
    status = partial(_read_status, given)
    if given.watch:
        from pyetcd.migrate.replace.terminal import ReplacementRows
        from pyetcd.migrate.ui.terminal import watch

        watch(status, ReplacementRows(), given.json)
        return 0
    shown = status()
    if given.json:
        print(json.dumps(shown))
        return 0
    shown["exchanges"] = ", ".join(map(_exchange, shown["exchanges"]))
    print("\n".join(f"{name}: {_plain(fact)}" for name, fact in shown.items()))
    return 0


def _read_status(given: argparse.Namespace) -> dict[str, Any]:
    from pyetcd.migrate.control_socket import NotRunning, ask

    try:
        return ask(Path(given.data_dir), "status", timeout=30)
    except NotRunning:
        return {"running": False, **_looked_at(given)}


def _looked_at(given: argparse.Namespace) -> dict[str, Any]:
    """Build the status from the state file and the cluster, for a replacement that is not running."""
    from pyetcd.migrate.errors import MigrateError
    from pyetcd.migrate.replace.state_file import read_replacement
    from pyetcd.migrate.replace.status import summary

    record = read_replacement(Path(given.data_dir))
    if not record.exchanges:
        raise MigrateError(f"no replacement found in {given.data_dir}")
    membership = membership_of(given, record)
    try:
        return summary(record, membership.poll())
    except MigrateError as error:
        return {**summary(record, None), "cluster": str(error)}
    finally:
        membership.close()


def _plain(fact: Any) -> str:
    if isinstance(fact, dict):
        return ", ".join(f"{name} ({each})" for name, each in fact.items())
    return fact if isinstance(fact, str) else json.dumps(fact)


def _exchange(shown: dict[str, str]) -> str:
    following = f" (next: {shown['next']})" if shown.get("next") else ""
    return f"{shown['joins']} replaces {shown['leaves'] or 'no member'}{following}"
