"""``pyetcd version``, and how it finds the commit in a clone, in a wheel and without Git."""

from __future__ import annotations

import os
import subprocess
import tomllib
from pathlib import Path

import pytest

from pyetcd.cli.build_info import COMMIT_FILE, find_commit
from pyetcd.cli.main import main
from pyetcd.version import PYETCD_VERSION
from tests.upstream_tools import ROOT


@pytest.fixture
def clone(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> tuple[Path, str]:
    """Return a Git repository with one tagged commit, and the hash of the commit."""
    for name in [name for name in os.environ if name.startswith("GIT_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    (tmp_path / "file").write_text("committed")
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com"]
    for arguments in ("init", "add file", "commit -m first", "tag -a v1 -m v1", "rev-parse HEAD"):
        done = subprocess.run([*git, *arguments.split()], cwd=tmp_path, capture_output=True, text=True, check=True)
    return tmp_path, done.stdout.strip()


def test_version_prints_package_version_commit_and_etcd_version(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["version"]) == 0
    expected = [f"pyetcd {PYETCD_VERSION}", f"Commit: {find_commit() or 'unknown'}", "Compatible with: etcd 3.7.1"]
    assert capsys.readouterr().out.splitlines()[:3] == expected


def test_reported_version_is_the_version_of_the_distribution():
    assert tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"] == PYETCD_VERSION


def test_version_in_a_git_checkout_shows_the_commit_and_marks_uncommitted_changes(clone: tuple[Path, str]) -> None:
    root, commit = clone
    assert find_commit(root) == commit
    (root / "file").write_text("changed")
    assert find_commit(root) == f"{commit}-dirty"


def test_finding_the_commit_does_not_rewrite_the_git_index(clone):
    """After `sudo pip install .`, the new index would belong to root."""
    root, commit = clone
    for path in root.iterdir():
        os.utime(path, (1, 1))
    index = (root / ".git/index").read_bytes()
    assert find_commit(root) == commit and (root / ".git/index").read_bytes() == index


def test_commit_of_an_enclosing_git_repository_is_not_reported_as_the_pyetcd_commit(clone: tuple[Path, str]) -> None:
    packages = clone[0] / "site-packages"
    (packages / COMMIT_FILE).parent.mkdir(parents=True)
    assert find_commit(packages) == ""
    (packages / COMMIT_FILE).write_text("0123abc")
    assert find_commit(packages) == "0123abc"


def test_git_commit_is_unknown_if_git_is_not_installed(
    clone: tuple[Path, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(clone[0]))
    assert find_commit(clone[0]) == ""
