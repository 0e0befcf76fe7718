"""Every component works outside the source tree, whether installed from a wheel, a source archive or Git."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.distributions import archive_and_wheel
from tests.variants import further

ROOT = Path(__file__).resolve().parents[2]


@pytest.fixture(scope="module")
def sources(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """Return pip's argument for each kind of installation. The wheel is built from the source archive."""
    archive, wheel = archive_and_wheel(tmp_path_factory)
    return {"wheel": str(wheel), "archive": str(archive), "git": f"git+file://{ROOT}"}


@pytest.fixture(scope="module")
def python(sources: dict[str, str], tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the Python of a new environment that has the wheel, its dependencies and pytest."""
    directory = tmp_path_factory.mktemp("environment")
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", str(directory)], check=True)
    install(directory / "bin" / "python", sources["wheel"], "pytest")
    return directory / "bin" / "python"


def install(python: Path, *arguments: str) -> None:
    pip = [sys.executable, "-m", "pip", "--disable-pip-version-check", "--python", str(python)]
    # The Raft extension takes minutes to build, and has its own test.
    environment = {**os.environ, "PYETCD_ENGINE": "without"}
    subprocess.run([*pip, "install", "--quiet", "--no-compile", *arguments], env=environment, check=True)


@pytest.mark.all
@pytest.mark.parametrize("kind", ["wheel", further("archive"), further("git")])
def test_installed_package_passes_the_smoke_test(
    kind: str, sources: dict[str, str], python: Path, tmp_path: Path
) -> None:
    if kind == "git" and not (ROOT / ".git").exists():
        pytest.skip("not a git checkout")
    install(python, "--no-deps", "--force-reinstall", sources[kind])
    subprocess.run([python.with_name("etcd_proxy.py"), "--help"], check=True)
    command = [str(python), "-P", str(ROOT / "tools" / "smoke_test.py")]
    # Write bytecode, because otherwise each of a dozen processes would recompile every module.
    environment = {**os.environ, "PYTHONDONTWRITEBYTECODE": ""}
    done = subprocess.run(
        command, cwd=tmp_path, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    assert done.returncode == 0, done.stdout
    assert [line for line in done.stdout.splitlines() if line.endswith(": works")] == [
        "client: works", "judge: works", "migration: works", "fixture: works",
    ]  # fmt: skip
