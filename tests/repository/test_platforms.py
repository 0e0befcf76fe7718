"""Calls that only Linux has: wherever one is used, the code asks first whether it is there."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]


@pytest.mark.all  # the types once more, for another system
def test_every_call_of_the_server_is_known_to_macos(tmp_path: Path) -> None:
    """mypy knows what each system's standard library has, and understands hasattr."""
    pytest.importorskip("mypy")
    command = [sys.executable, "-m", "mypy", "--platform=darwin", f"--cache-dir={tmp_path}", "pyetcd"]
    found = subprocess.run(command, cwd=ROOT, capture_output=True, text=True).stdout
    assert "checked" in found.splitlines()[-1]
    assert [line for line in found.splitlines() if "Module has no attribute" in line] == []
