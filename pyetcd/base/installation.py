"""Detects the optional parts of this installation, and gives the commands that add a missing part."""

from __future__ import annotations

import json
import shlex
import sys
from importlib.machinery import ExtensionFileLoader
from importlib.util import find_spec
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

DISTRIBUTION = "pyetcd-server"
ROOT = Path(__file__).resolve().parents[2]
NEWEST_ROCKSDB_PYTHON = (3, 14)
"""The newest Python for which rocksdict has wheels. pyproject.toml and two scripts in tools/ have the same limit."""
HAS_ROCKSDB = find_spec("rocksdict") is not None


class RocksDBMissing(ImportError):
    """A data directory cannot be used, because rocksdict is not installed."""


def require_rocksdb() -> None:
    """Raise RocksDBMissing, with installation instructions, unless rocksdict is installed."""
    if HAS_ROCKSDB:
        return
    newest = ".".join(map(str, NEWEST_ROCKSDB_PYTHON))
    advice = f"Install the command with Python {newest}: `uv tool install --python {newest} {_requirement()}`"
    if sys.version_info[:2] <= NEWEST_ROCKSDB_PYTHON:
        advice += f". To keep this environment, run `{install_command()} rocksdict` instead"
    elif is_clone():
        advice += ". In the clone, you can also delete .venv and run `make serve`"
    raise RocksDBMissing(
        "a data directory requires RocksDB, but the rocksdict package is not installed for Python "
        f"{sys.version_info[0]}.{sys.version_info[1]}. {advice}. For an in-memory server, run "
        "`pyetcd test-server`",
        name="rocksdict",
    )


def is_compiled() -> bool:
    """Return whether this is the mypyc build."""
    spec = find_spec("pyetcd.version")
    return spec is not None and isinstance(spec.loader, ExtensionFileLoader)


def raft_extension_advice() -> str:
    """Return a sentence with the command that builds the Raft extension for this installation."""
    if is_clone():
        return f"To build the extension, run `make engine` in {ROOT}"
    return f"To build the extension, run `{_own_command()} tools install raft-extension`"


def _own_command() -> str:
    """Return the shell command for this installation. Another pyetcd, or none, can be in the reader's PATH."""
    script = Path(sys.executable).with_name("pyetcd")
    return shlex.join([str(script)] if script.exists() else [sys.executable, "-P", "-m", "pyetcd.cli.main"])


def is_clone() -> bool:
    """Return whether pyetcd runs from its source tree."""
    return (ROOT / "raftcore" / "Cargo.toml").exists()


def install_command() -> str:
    python = shlex.quote(sys.executable)
    return f"uv pip install --python {python}" if _metadata("INSTALLER") == "uv" else f"{python} -m pip install"


def _requirement() -> str:
    """Return the shell argument that installs pyetcd again from the same place (PEP 610)."""
    if is_clone():
        return shlex.quote(str(ROOT))
    origin: dict[str, Any] = json.loads(_metadata("direct_url.json") or "{}")
    url = origin.get("url", "")
    if vcs := origin.get("vcs_info"):
        return shlex.quote(f"{vcs['vcs']}+{url}@{vcs['commit_id']}")
    if not url:
        return "PATH_OF_A_PYETCD_CLONE"
    return shlex.quote(unquote(urlsplit(url).path) if url.startswith("file:") else url)


def _metadata(name: str) -> str:
    from importlib.metadata import distributions  # This import is slow, and only error messages need it.

    return next((each.read_text(name) or "" for each in distributions(name=DISTRIBUTION)), "").strip()
