"""Find the programs that ``pyetcd tools install`` can download."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

PACKAGES = {
    "etcdctl": "etcd",
    "kubectl": "kubernetes-client",
    "kube-apiserver": "kubernetes-server",
    "kube-controller-manager": "kubernetes-server",
}
"""The conda-forge package of each program."""


def tools_directory() -> Path:
    """Return the directory in the user's cache that has a link to each installed program."""
    cache = os.environ.get("XDG_CACHE_HOME", "")
    return Path(cache if os.path.isabs(cache) else os.path.expanduser("~/.cache"), "pyetcd", "tools", "bin")


def find_tool(name: str) -> str | None:
    """Return the absolute path of a program, which is a path or a name in PATH or the user's cache."""
    found = shutil.which(name) or shutil.which(name, path=tools_directory())
    return found and os.path.abspath(found)


def install_advice(program: str) -> str:
    """Return the text to append to the error for a missing program. It is empty if pyetcd cannot install it."""
    name = os.path.basename(program)
    return f". To download {name}, run: pyetcd tools install {name}" if name in PACKAGES else ""
