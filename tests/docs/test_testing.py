"""Every recipe of docs/guides/testing/pytest.md is a file of tests that pass."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from tests.pages import blocks
from tests.peers import need_engine

need_engine()


def test_every_recipe_for_tests(tmp_path: Path) -> None:
    recipes = blocks("guides/testing/pytest.md", "python")
    for number, recipe in enumerate(recipes):
        (tmp_path / f"test_recipe_{number}.py").write_text(recipe)
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=300)
    assert f"{len(recipes)} passed" in done.stdout, done.stdout + done.stderr
