"""The release steps that do not need GitHub. The release workflow runs the same commands."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any

import pytest
import yaml

from pyetcd.base.installation import NEWEST_ROCKSDB_PYTHON
from tools.release import notes, sums

ROOT = Path(__file__).resolve().parents[2]
WORKFLOWS = ROOT / ".github" / "workflows"
WORKFLOW_NAMES = sorted(path.name for path in WORKFLOWS.glob("*.yml"))
CHANGELOG = """# Changelog

## Unreleased

- Later.

## 1.2.3, 2026-12-23

- A thing.
  It works.

## 1.2.2, 2026-12-01

- Earlier.
"""


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    (tmp_path / "pyproject.toml").write_text('[project]\nversion = "1.2.3"\n')
    (tmp_path / "CHANGELOG.md").write_text(CHANGELOG)
    return tmp_path


def test_release_notes_are_the_changelog_section_of_the_version(clone: Path) -> None:
    assert notes("v1.2.3", clone) == "- A thing.\n  It works."


def test_relative_links_in_release_notes_point_to_the_tag(clone: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    text = "[a](docs/a.md#b), [c](https://etcd.io) (or not)"
    (clone / "CHANGELOG.md").write_text(CHANGELOG.replace("A thing.", text))
    monkeypatch.setenv("GITHUB_REPOSITORY", "owner/name")
    monkeypatch.delenv("GITHUB_SERVER_URL", raising=False)
    absolute = "[a](https://github.com/owner/name/blob/v1.2.3/docs/a.md#b), [c](https://etcd.io) (or not)"
    assert notes("v1.2.3", clone) == f"- {absolute}\n  It works."


@pytest.mark.parametrize("tag", ["v1.2.4", "1.2.3", "v1.2", "v1.2.3-rc1", ""])
def test_tag_that_does_not_match_package_version_is_rejected(tag: str, clone: Path) -> None:
    with pytest.raises(SystemExit, match=r"pyproject\.toml has version 1\.2\.3, so the tag must be v1\.2\.3"):
        notes(tag, clone)


@pytest.mark.parametrize(
    "changelog",
    [
        CHANGELOG.replace("1.2.3", "1.2.30"),
        CHANGELOG.replace(", 2026-12-23", ""),
        CHANGELOG.replace("- A thing.\n  It works.\n", ""),
        "",
    ],
)
def test_version_without_changelog_section_is_rejected(changelog: str, clone: Path) -> None:
    (clone / "CHANGELOG.md").write_text(changelog)
    with pytest.raises(SystemExit, match=r"CHANGELOG\.md has no entries under"):
        notes("v1.2.3", clone)


def test_checksum_file_is_accepted_by_sha256sum(tmp_path: Path) -> None:
    (tmp_path / "a.whl").write_text("a")
    (tmp_path / "b.tar.gz").write_text("b")
    assert sums(str(tmp_path)) == sums(str(tmp_path))  # The second run must not include the checksum file itself.
    checked = subprocess.run(["sha256sum", "--check", "SHA256SUMS"], cwd=tmp_path, capture_output=True, text=True)
    assert checked.stdout == "a.whl: OK\nb.tar.gz: OK\n"


def test_creating_checksums_fails_for_an_empty_directory(tmp_path: Path) -> None:
    with pytest.raises(SystemExit, match="has no files"):
        sums(str(tmp_path))


# -- the workflows ----------------------------------------------------------------------------------------------------


def workflow(name: str) -> dict[str, Any]:
    found: dict[str, Any] = yaml.safe_load((WORKFLOWS / name).read_text())
    return found


def release_tool_commands() -> list[str]:
    """Return the commands of the release workflow that run tools.release."""
    steps = [step for job in workflow("release.yml")["jobs"].values() for step in job.get("steps", ())]
    return [step["run"] for step in steps if "tools.release" in step.get("run", "")]


def test_release_workflow_commands_produce_notes_and_checksums(tmp_path: Path) -> None:
    """The commands run in order on a copy of this source, with a changelog that is ready for a release."""
    shutil.copytree(ROOT / "tools", tmp_path / "tools", ignore=shutil.ignore_patterns("__pycache__"))
    for name in ("pyproject.toml", "setup.py", "MANIFEST.in", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, tmp_path)
    (tmp_path / "pyetcd" / "cli").mkdir(parents=True)
    for name in ("pyetcd/__init__.py", "pyetcd/cli/__init__.py", "pyetcd/cli/build_info.py"):
        shutil.copy(ROOT / name, tmp_path / name)
    for name in ("deploy", "twisted"):
        shutil.copytree(ROOT / name, tmp_path / name, ignore=shutil.ignore_patterns("__pycache__"))
    version = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"]
    (tmp_path / "CHANGELOG.md").write_text(CHANGELOG.replace("1.2.3", version))
    environment = {**os.environ, "GITHUB_REF_NAME": f"v{version}", "PYTHONPATH": ""}
    environment["PATH"] = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    for command in release_tool_commands():
        done = subprocess.run(
            ["bash", "-e", "-c", command], cwd=tmp_path, env=environment, capture_output=True, text=True
        )
        assert done.returncode == 0, f"{command}\n{done.stderr}"
    assert (tmp_path / "notes.md").read_text() == "- A thing.\n  It works.\n"
    assert re.fullmatch(rf"\w{{64}}  pyetcd_server-{version}\.tar\.gz\n", (tmp_path / "dist/SHA256SUMS").read_text())


@pytest.mark.parametrize("name", WORKFLOW_NAMES)
def test_workflow_permissions_default_to_read_only(name: str) -> None:
    assert workflow(name)["permissions"] == {"contents": "read"}


def test_every_workflow_job_has_a_timeout() -> None:
    for name in WORKFLOW_NAMES:
        for job in workflow(name)["jobs"].values():
            assert "uses" in job or job["timeout-minutes"] <= 180


def test_nothing_is_published_before_all_tests_have_passed() -> None:
    jobs = workflow("release.yml")["jobs"]
    assert set(jobs["publish"]["needs"]) == set(jobs) - {"publish"}
    assert [name for name, job in jobs.items() if job.get("permissions", {}).get("contents") == "write"] == ["publish"]


def test_every_python_version_that_runs_the_server_gets_a_compiled_wheel() -> None:
    built = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["cibuildwheel"]["build"]
    assert built == [f"cp3{minor}-*" for minor in range(14, NEWEST_ROCKSDB_PYTHON[1] + 1)]
