"""The folder the suites take their programs from: ``etcd`` is whatever is under test, the tools are official.

The sub-commands ``gateway`` and ``grpc-proxy`` are programs of their own that happen to share the name: official ones.
"""

from __future__ import annotations

import shlex
from pathlib import Path

from tests.upstream_tools import FOLDER

TOOLS = ("etcdctl", "etcdutl")
SCRIPT = """#!/bin/sh
case "$1" in gateway|grpc-proxy) exec {official} "$@" ;; esac
exec {server} "$@"
"""


def lay_out(folder: Path, server: list[str]) -> Path:
    """Fill ``folder`` with etcd (a launcher of the command ``server``), etcdctl, etcdutl and the release before."""
    folder.mkdir(parents=True, exist_ok=True)
    for tool in TOOLS:
        (folder / tool).symlink_to(FOLDER / tool)
    if (FOLDER / "etcd-3.6").exists():
        (folder / "etcd-last-release").symlink_to(FOLDER / "etcd-3.6")
    launcher = folder / "etcd"
    launcher.write_text(SCRIPT.format(server=shlex.join(server), official=shlex.quote(str(FOLDER / "etcd"))))
    launcher.chmod(0o755)
    return folder
