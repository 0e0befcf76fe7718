"""Create the suites' binary directory, in which ``etcd`` is the server under test and the tools are upstream's.

The ``gateway`` and ``grpc-proxy`` subcommands are separate programs, so they always run upstream etcd.
"""

from __future__ import annotations

import shlex
from pathlib import Path

from tests.upstream_tools import TOOLS_DIRECTORY

TOOLS = ("etcdctl", "etcdutl")
SCRIPT = """#!/bin/sh
case "$1" in gateway|grpc-proxy) exec {official} "$@" ;; esac
exec {server} "$@"
"""


def lay_out(folder: Path, server: list[str]) -> Path:
    """Fill a directory with etcd's tools, the previous etcd version, and an ``etcd`` script that runs ``server``."""
    folder.mkdir(parents=True, exist_ok=True)
    for tool in TOOLS:
        (folder / tool).symlink_to(TOOLS_DIRECTORY / tool)
    if (TOOLS_DIRECTORY / "etcd-3.6").exists():
        (folder / "etcd-last-release").symlink_to(TOOLS_DIRECTORY / "etcd-3.6")
    launcher = folder / "etcd"
    launcher.write_text(SCRIPT.format(server=shlex.join(server), official=shlex.quote(str(TOOLS_DIRECTORY / "etcd"))))
    launcher.chmod(0o755)
    return folder
