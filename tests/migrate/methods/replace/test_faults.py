"""Runs a few of the twenty seeds of ``make migrate-faults``."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
from pyetcd.conformance.fault_injection.sandbox.namespaces import can_unshare

from tests.clusters.conftest import programs
from tests.migrate.methods.replace.faults import MODULE
from tests.upstream_tools import ROOT

__all__ = ["programs"]


@pytest.mark.all  # test_replace.py covers the same path with killed commands
@pytest.mark.parametrize("seed", [2, pytest.param(3, marks=pytest.mark.release)])
def test_replacement_and_rollback_survive_injected_faults(seed: int, tmp_path: Path) -> None:
    if not can_unshare(network=True):
        pytest.skip("cannot create network namespaces on this machine")
    command = [sys.executable, "-m", MODULE, f"--first={seed}", f"--folder={tmp_path}"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=1500)
    assert done.returncode == 0, done.stdout + done.stderr
