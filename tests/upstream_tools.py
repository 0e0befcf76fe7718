"""Locate the upstream tools, and decide what a test does when a tool is missing.

A test is skipped on a machine that lacks a tool.  With PYETCD_REQUIRE_TOOLS=1, which .ci/run sets, the test fails.
"""

from __future__ import annotations

import os
from importlib.util import find_spec
from pathlib import Path
from typing import NoReturn

import pytest

ROOT = Path(__file__).resolve().parent.parent
FOLDER = ROOT / ".peers" / "bin"


def are_tools_required() -> bool:
    return os.environ.get("PYETCD_REQUIRE_TOOLS") == "1"


def missing(reason: str) -> NoReturn:
    """Skip the test or the module, or fail it if all tools are required."""
    if are_tools_required():
        pytest.fail(reason)
    pytest.skip(reason, allow_module_level=True)


def has_engine() -> bool:
    return find_spec("pyetcd.consensus.raft.raftcore") is not None


def need_engine() -> None:
    """Require the Raft extension, without which a multi-node cluster cannot start."""
    if not has_engine():
        missing("the Raft extension is not built: install Rust and run `make engine`")


def need(name: str) -> Path:
    """Return the upstream program ``name``: etcd, etcdctl, etcdutl, benchmark, h2spec, etcd-3.6 or etcd-3.5."""
    path = FOLDER / name
    if not path.exists():
        target = "releases" if name.startswith("etcd-") else "peers"
        missing(f"upstream {name} is not built: install Go and run `make {target}`")
    return path
