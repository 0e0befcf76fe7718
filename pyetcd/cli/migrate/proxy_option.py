"""The --proxy and --proxy-hosts options of ``plan`` and ``start``."""

from __future__ import annotations

import argparse
import os
from contextlib import suppress
from pathlib import Path

from pyetcd.migrate.errors import MigrateError
from pyetcd.migrate.state.state_file import StateFile
from pyetcd.migrate.state.states import ProxyLocation


def proxy_location(args: argparse.Namespace, data_dir: Path) -> ProxyLocation | None:
    """Return the proxy that the options name, or else the one that an earlier start has saved in ``data_dir``."""
    if args.proxy is not None and not args.proxy.strip():
        raise MigrateError("--proxy is empty; pass the --dir of etcd_proxy.py, or omit the option")
    if args.proxy_hosts is not None and not args.proxy_hosts.replace(",", "").strip():
        raise MigrateError("--proxy-hosts is empty; pass the machines that run a proxy, or omit the option")
    if args.proxy:
        directory = args.proxy if args.proxy_hosts else os.path.abspath(args.proxy)
        return ProxyLocation(directory=directory, hosts=args.proxy_hosts or "")
    if args.proxy_hosts:
        raise MigrateError("--proxy-hosts requires --proxy, which names the proxy's directory on those machines")
    with suppress(MigrateError, OSError):  # The check of the directory reports the problem.
        saved: ProxyLocation | None = StateFile(data_dir).get("proxy")
        return saved
    return None
