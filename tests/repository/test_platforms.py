"""The code checks that a Linux-only function exists before it calls that function."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


@pytest.mark.release  # This test repeats the type check for another platform.
def test_server_uses_only_functions_that_are_available_on_macos(tmp_path: Path) -> None:
    """mypy knows the standard library of each platform and understands hasattr."""
    pytest.importorskip("mypy")
    command = [sys.executable, "-m", "mypy", "--platform=darwin", f"--cache-dir={tmp_path}", "pyetcd"]
    found = subprocess.run(command, cwd=ROOT, capture_output=True, text=True).stdout
    assert "source files" in found.splitlines()[-1]
    assert [line for line in found.splitlines() if "Module has no attribute" in line] == []
