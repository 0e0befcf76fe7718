"""Locate the test programs from conda-forge. If a program is missing, the test is skipped, or fails in CI."""

from __future__ import annotations

from pathlib import Path

from tests.servers import our_command
from tests.upstream_tools import FOLDER, missing, need


def from_conda(name: str) -> Path:
    path = FOLDER.with_name("conda") / "bin" / name
    if not path.exists():
        missing(f"{name} is not installed: run `make backup-peers` (needs micromamba)")
    return path


def source_program(name: str) -> Path:
    """Return the path of the server binary ``pyetcd``, ``etcd``, or ``etcd-3.4`` to ``etcd-3.6``."""
    if name == "pyetcd":
        return Path(our_command()[0])
    return from_conda("etcd") if name == "etcd-3.4" else need(name)
