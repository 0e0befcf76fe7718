"""Locate the upstream tools, and decide what a test does when a tool is missing.

A test is skipped on a machine that lacks a tool.  With PYETCD_REQUIRE_TOOLS=1, which .ci/run sets, the test fails.
"""

from __future__ import annotations

import os
import sys
from importlib.util import find_spec
from pathlib import Path
from typing import NoReturn

import pytest

from pyetcd.base.installation import NEWEST_ROCKSDB_PYTHON

ROOT = Path(__file__).resolve().parent.parent
TOOLS_DIRECTORY = ROOT / ".peers" / "bin"
IS_TOO_NEW_FOR_ROCKSDB = sys.version_info[:2] > NEWEST_ROCKSDB_PYTHON
NO_ROCKSDB = "rocksdict is not available for this Python version"
needs_rocksdb = pytest.mark.skipif(IS_TOO_NEW_FOR_ROCKSDB, reason=NO_ROCKSDB)


def are_tools_required() -> bool:
    return os.environ.get("PYETCD_REQUIRE_TOOLS") == "1"


def skip_or_fail(reason: str) -> NoReturn:
    """Skip the test or the module, or fail it if all tools are required."""
    if are_tools_required():
        pytest.fail(reason)
    pytest.skip(reason, allow_module_level=True)


def has_raft_extension() -> bool:
    return find_spec("pyetcd.consensus.raft.raftcore") is not None


def require_raft_extension() -> None:
    """Require the Raft extension, without which a multi-node cluster cannot start."""
    if not has_raft_extension():
        skip_or_fail("the Raft extension is not built: run `make engine`")


def require_in_process_cluster() -> None:
    """Require what EtcdCluster needs: the Raft extension, and a Python version that rocksdict supports."""
    if IS_TOO_NEW_FOR_ROCKSDB:
        pytest.skip(NO_ROCKSDB, allow_module_level=True)
    require_raft_extension()


def require_tool(name: str) -> Path:
    """Return the upstream program ``name``: etcd, etcdctl, etcdutl, benchmark, h2spec, etcd-3.6, etcd-3.5 or kine."""
    path = TOOLS_DIRECTORY / name
    if not path.exists():
        target = "releases" if name.startswith("etcd-") else "kine-binary" if name == "kine" else "peers"
        skip_or_fail(f"upstream {name} is not built: install Go and run `make {target}`")
    return path
