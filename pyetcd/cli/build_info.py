"""Finds the Git commit of this copy of pyetcd.

``setup.py`` runs this file before any dependency is installed, so the file imports only the standard library.
"""

from __future__ import annotations

import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
COMMIT_FILE = "pyetcd/cli/commit.txt"
"""The file in which ``setup.py`` records the commit. Only wheels and source archives contain the file."""


def find_commit(root: Path = ROOT) -> str:
    """Return the commit hash, or "" if it is unknown. The suffix ``-dirty`` indicates uncommitted changes.

    Args:
        root: The directory that contains the ``pyetcd`` package.
    """
    try:
        if (root / COMMIT_FILE).exists():
            return (root / COMMIT_FILE).read_text().strip()
        # Git also searches parent directories, where it could find the repository of an unrelated project.
        if not (root / ".git").exists():
            return ""
        is_dirty = _git(root, "status", "--porcelain", "--untracked-files=no")
        return _git(root, "rev-parse", "--verify", "HEAD") + ("-dirty" if is_dirty else "")
    except (OSError, subprocess.CalledProcessError):
        return ""


def _git(root: Path, *arguments: str) -> str:
    # Without the option, Git rewrites its index, which would belong to root after `sudo pip install .`.
    command = ["git", "--no-optional-locks", *arguments]
    return subprocess.run(
        command, cwd=root, capture_output=True, text=True, errors="replace", check=True
    ).stdout.strip()
