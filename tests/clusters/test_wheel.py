"""The installed wheel runs a three-member cluster and the pytest fixtures on every supported Python version."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests import doc_pages
from tests.clusters.cluster import Cluster, eventually
from tests.clusters.python_versions import PYTHONS
from tests.distributions import archive_and_wheel
from tests.upstream_tools import skip_or_fail
from tools.wheel import build

pytestmark = pytest.mark.all  # builds the Raft extension again, and other tests cover the same behavior

PAGE = Path(__file__).parents[2] / "docs" / "guides/testing/pytest.md"
DOWNLOADED_RUST = "downloaded Rust"


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    if not shutil.which("cargo"):
        skip_or_fail("a wheel with the Raft extension needs Rust: install Rust 1.96 or later")
    return build(tmp_path_factory.mktemp("dist"), engine="required")[1]


@pytest.fixture(
    scope="module",
    params=[*(pytest.param(each, marks=pytest.mark.release) for each in (DOWNLOADED_RUST, *PYTHONS[:-1])), PYTHONS[-1]],
)
def python(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the interpreter of a virtual environment that has only the wheel and pytest installed."""
    place = tmp_path_factory.mktemp("my environment" if request.param == DOWNLOADED_RUST else "environment")
    if request.param == DOWNLOADED_RUST:
        install(sys.executable, archive_and_wheel(tmp_path_factory)[1], place)
        without_compilers = os.environ | {"PATH": str(place / "bin"), "CARGO_HOME": str(place / "missing")}
        subprocess.run(["pyetcd", "tools", "install", "raft-extension"], env=without_compilers, check=True)
    else:
        install(interpreter(request.param), request.getfixturevalue("wheel"), place)
    return place / "bin" / "python"


def install(python, wheel, place):
    subprocess.run([python, "-m", "venv", "--without-pip", str(place)], check=True)
    pip = [sys.executable, "-m", "pip", "--disable-pip-version-check", "--python", str(place)]
    # Skip bytecode compilation, because the members do not import most of the modules.
    subprocess.run([*pip, "install", "--quiet", "--no-compile", str(wheel), "pytest"], check=True)


def interpreter(version: str) -> str:
    """Return a working interpreter of this Python version, or skip the test."""
    pyenv = Path.home().glob(f".pyenv/versions/{version}.*/bin/python")
    for found in (sys.executable, shutil.which(f"python{version}"), *map(str, pyenv)):
        if found is not None and _version_of(found) == version:
            return found
    pytest.skip(f"Python {version} is not installed")


def _version_of(python: str) -> str:
    script = "import sys, venv; print(*sys.version_info[:2], sep='.')"
    return subprocess.run([python, "-c", script], capture_output=True, text=True).stdout.strip()


def test_installed_wheel_runs_three_member_cluster(
    python: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYETCD_UNDER_TEST", shlex.quote(str(python.with_name("pyetcd"))))
    with Cluster("ppp", tmp_path) as cluster:
        cluster.ask("a", "put", "key", "value")
        assert {cluster.ask(name, "get", "key", "--print-value-only") for name in cluster.members} == {"value"}
        assert eventually(cluster.in_step)


def test_testing_guide_examples_pass_with_installed_wheel(python: Path, tmp_path: Path) -> None:
    """Each Python block of the guide runs as a test file."""
    blocks = doc_pages.blocks(PAGE, "python")
    for number, block in enumerate(blocks):
        (tmp_path / f"test_block_{number}.py").write_text(block)
    command = [str(python), "-m", "pytest", "-q", "-p", "no:cacheprovider"]
    run = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=300)
    assert run.returncode == 0, run.stdout + run.stderr
    assert f"{len(blocks)} passed" in run.stdout
