"""Locate the test programs from conda-forge. If a program is missing, the test is skipped, or fails in CI."""

from __future__ import annotations

import subprocess
from pathlib import Path

from tests.servers import command_under_test
from tests.upstream_tools import TOOLS_DIRECTORY, require_tool, skip_or_fail


def from_conda(name: str) -> Path:
    path = TOOLS_DIRECTORY.with_name("conda") / "bin" / name
    if not path.exists():
        skip_or_fail(f"{name} is not installed: run `make backup-peers` (needs micromamba)")
    return path


def source_program(name: str) -> Path:
    """Return the path of the server binary ``pyetcd``, ``etcd``, or ``etcd-3.4`` to ``etcd-3.6``."""
    if name == "pyetcd":
        return Path(command_under_test()[0])
    return from_conda("etcd") if name == "etcd-3.4" else require_tool(name)


def kubectl(kubeconfig: Path, argv: str, given: str = "", status: int = 0) -> str:
    """Run kubectl with ``given`` as its input, check its exit status, and return its output."""
    own = [f"--kubeconfig={kubeconfig}", f"--cache-dir={kubeconfig.parent}"]
    done = subprocess.run(
        [from_conda("kubectl"), *own, *argv.split()], input=given, capture_output=True, text=True, timeout=120
    )
    assert done.returncode == status, done.stderr
    return done.stdout or done.stderr
