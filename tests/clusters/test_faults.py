"""A short run of ``make cluster-faults``."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
from pyetcd.conformance.fault_injection.sandbox.namespaces import can_unshare

from tests.upstream_tools import ROOT


@pytest.mark.all
def test_no_acknowledged_write_is_lost_under_injected_faults(tmp_path: Path) -> None:
    if not can_unshare(network=True):
        pytest.skip("cannot create network namespaces on this machine")
    command = [sys.executable, "-m", "tests.clusters.faults", "--seconds=20", f"--folder={tmp_path}"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=1500)
    assert done.returncode == 0, done.stdout + done.stderr
