"""Lists the files and modules of the repository."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
TOOLS = {"migrate", "backup", "conformance", "compat"}
"""The top-level packages that are installed as subpackages of pyetcd."""
GENERATED_SUFFIXES = (".lock", "go.sum", "package-lock.json")


def tracked() -> list[Path]:
    """Return the files that Git tracks, except lock files and checksum lists. Skip the test outside a clone."""
    listed = subprocess.run(["git", "ls-files", "-z"], cwd=ROOT, capture_output=True, text=True)
    if listed.returncode != 0:
        pytest.skip("not a git checkout")
    names = [name for name in listed.stdout.split("\0") if name and not name.endswith(GENERATED_SUFFIXES)]
    return [ROOT / name for name in names]


def modules() -> Iterator[tuple[Path, str]]:
    """Yield the path and the installed name of every module of the distribution."""
    for directory in ("pyetcd", *sorted(TOOLS)):
        for path in sorted((ROOT / directory).rglob("*.py")):
            parts = list(path.relative_to(ROOT).with_suffix("").parts)
            if directory in TOOLS:
                parts.insert(0, "pyetcd")
            yield path, ".".join(parts[:-1] if parts[-1] == "__init__" else parts)
