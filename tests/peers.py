"""Where the official tools are, and what a test does without them: skip on a bare machine, fail in CI."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parent.parent
FOLDER = ROOT / ".peers" / "bin"


def need_engine() -> None:
    """The raft engine of a member among others; in CI such members fail to start without it."""
    if os.environ.get("CI") != "true":
        pytest.importorskip("pyetcd.consensus.raft.raftcore", reason="the engine is not compiled: it needs Rust")


def need(name: str) -> Path:
    """The official program ``name`` (etcd, etcdctl, etcdutl, benchmark, h2spec; etcd-3.6 and etcd-3.5)."""
    path = FOLDER / name
    if path.exists():
        return path
    target = "releases" if name.startswith("etcd-") else "peers"
    reason = f"official {name} is not built: run `make {target}` (needs Go)"
    if os.environ.get("CI") == "true":
        pytest.fail(reason)
    pytest.skip(reason)
