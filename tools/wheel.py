"""Build the distribution the way a user gets it: source archive first, then the wheel from that archive.

Builds from a copy, because setuptools keeps a ``build/`` folder beside the sources and puts modules
that were deleted since into the next wheel.

usage: python -m tools.wheel FOLDER     (fails when the engine cannot be built)

Prints the paths of two wheels: one for every Python, and the compiled one for the Python that runs this, which pip
prefers where both fit.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from pyetcd.cli.commit import find_commit

ROOT = Path(__file__).resolve().parent.parent
NOT_SOURCE = ("build", "dist", "target", "*.egg-info", "__pycache__", "*.etcd")
HIDDEN_SOURCE = {".ci", ".github", ".dockerignore", ".gitignore"}
"""Names with a dot in front that belong to the source; all others are made by tools."""


def build(folder: Path, engine: str = "without") -> tuple[Path, Path]:
    """Build into ``folder``; return source archive and wheel.

    ``engine``: see setup.py; compiling it takes minutes.
    """
    folder.mkdir(parents=True, exist_ok=True)
    with source_copy() as copy:
        archive = build_source_archive(copy, folder)
    return archive, build_wheel(archive, folder, ["--no-build-isolation"], {"PYETCD_ENGINE": engine})


def build_compiled(folder: Path, engine: str = "") -> Path:
    """Build the wheel for the Python that runs this, with nothing but pip, which fetches the compilers."""
    folder.mkdir(parents=True, exist_ok=True)
    with source_copy() as copy:
        return build_wheel(copy, folder, [], {"PYETCD_ENGINE": engine, "PYETCD_COMPILED": "1"})


@contextmanager
def source_copy() -> Iterator[Path]:
    with tempfile.TemporaryDirectory() as scratch:
        copy = Path(scratch, "source")
        shutil.copytree(ROOT, copy, ignore=_not_source)
        yield copy


def _not_source(folder: str, names: list[str]) -> set[str]:
    hidden = {name for name in names if name.startswith(".")} - HIDDEN_SOURCE
    return hidden | shutil.ignore_patterns(*NOT_SOURCE)(folder, names)


def build_source_archive(source: Path, folder: Path) -> Path:
    script = "import sys; from setuptools import build_meta; print(build_meta.build_sdist(sys.argv[1]))"
    printed = run([sys.executable, "-c", script, str(folder.resolve())], cwd=source)
    return folder / printed.split()[-1]


def build_wheel(source: Path, folder: Path, options: list[str], parts: dict[str, str]) -> Path:
    with tempfile.TemporaryDirectory() as scratch:
        pip = [sys.executable, "-m", "pip", "wheel", "--quiet", "--disable-pip-version-check"]
        run([*pip, "--no-deps", *options, "--wheel-dir", scratch, str(source.resolve())], parts=parts)
        (wheel,) = Path(scratch).glob("*.whl")
        shutil.copyfile(wheel, folder / wheel.name)
    return folder / wheel.name


def run(command: list[str], cwd: Path | None = None, parts: dict[str, str] | None = None) -> str:
    plain = {"PYETCD_ENGINE": "without", "PYETCD_COMPILED": "", "CARGO_TARGET_DIR": str(ROOT / "raftcore" / "target")}
    commit = {"PYETCD_COMMIT": find_commit()}  # The copy of the source has no Git metadata.
    environment = commit | os.environ | plain | (parts or {})
    done = subprocess.run(command, cwd=cwd, env=environment, capture_output=True, text=True)
    if done.returncode != 0:
        raise SystemExit(f"{' '.join(command)} failed:\n{done.stdout}{done.stderr}")
    return done.stdout


if __name__ == "__main__":
    print(build(Path(sys.argv[1]), engine="required")[1], flush=True)
    print(build_compiled(Path(sys.argv[1]), engine="required"))
