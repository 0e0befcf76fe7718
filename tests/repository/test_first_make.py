"""The first `make` when Python, Go or Rust is outdated or incomplete, and when the build is interrupted."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.upstream_tools import ROOT
from tools import build_mypyc

OLD_PYTHON = "exit 1"
THIS_PYTHON = f'exec "{sys.executable}" "$@"'


def write_programs(directory: Path, programs: dict[str, str]) -> str:
    """Write a shell script for each program name, and return the directory of the scripts."""
    (directory := directory / "programs").mkdir(exist_ok=True)
    for name, script in programs.items():
        (directory / name).write_text(f"#!/bin/sh\n{script}\n")
        (directory / name).chmod(0o755)
    return str(directory)


def make_environment(directory: Path, programs: dict[str, str], *python: str) -> subprocess.CompletedProcess[str]:
    programs = {"rm": f'exec {shutil.which("rm")} "$@"', **programs}
    command = ["/bin/sh", f"{ROOT}/tools/environment.sh", ".venv", *python]
    return subprocess.run(
        command, cwd=directory, env={"PATH": write_programs(directory, programs)}, capture_output=True, text=True
    )


def test_make_fails_with_a_one_line_error_and_creates_no_venv_if_python_is_too_old(tmp_path: Path) -> None:
    done = make_environment(tmp_path, {"python3": OLD_PYTHON})
    assert done.returncode == 1 and done.stderr.count("\n") == 1
    assert "Python 3.14 or newer" in done.stderr and "PYTHON=" in done.stderr
    assert not (tmp_path / ".venv").exists()


@pytest.mark.all
def test_newer_python_is_used_when_default_is_too_old(tmp_path: Path) -> None:
    done = make_environment(tmp_path, {"python3": OLD_PYTHON, "python3.14": THIS_PYTHON})
    assert done.returncode == 0, done.stderr
    assert (tmp_path / ".venv" / "bin" / "pip").exists()


def test_make_fails_if_the_explicitly_selected_python_is_too_old(tmp_path: Path) -> None:
    done = make_environment(tmp_path, {"python3": THIS_PYTHON, "named": OLD_PYTHON}, "named")
    assert done.returncode == 1 and "named is older or missing" in done.stderr


@pytest.mark.parametrize(("python", "advice"), [(OLD_PYTHON, "make clean"), ('[ "$1" = -c ]', "python3-venv")])
def test_makefile_keeps_an_unusable_venv_and_fails_with_instructions_to_fix_it(
    python: str, advice: str, tmp_path: Path
) -> None:
    (environment := tmp_path / ".venv").mkdir()
    (environment / "pyvenv.cfg").touch()
    Path(write_programs(environment, {"python": python})).rename(environment / "bin")
    done = make_environment(tmp_path, {"python3": THIS_PYTHON})
    assert done.returncode == 1 and advice in done.stderr
    assert python in (environment / "bin" / "python").read_text()


@pytest.mark.skipif(not shutil.which("make"), reason="make is not installed")
@pytest.mark.parametrize(
    ("go", "cargo", "builds"),
    [
        ("echo go version go1.19.8 linux/amd64", "echo cargo 1.65.0", False),
        ("exit 127", "echo rustup has no default toolchain >&2; exit 1", False),
        ("echo go version go1.21rc2 darwin/arm64", "echo 'cargo 1.100.0 (5ffbef321 2027-01-07)'", True),
    ],
)
def test_make_builds_the_go_and_rust_components_only_with_supported_toolchain_versions(
    go: str, cargo: str, builds: bool, tmp_path: Path
) -> None:
    path = (
        write_programs(tmp_path, {"go": f"[ $1 = version ] && {go}", "cargo": cargo}) + os.pathsep + os.environ["PATH"]
    )
    command = ["make", "--dry-run", "--always-make", "test"]
    output = subprocess.run(command, cwd=ROOT, env={"PATH": path}, capture_output=True, text=True, check=True).stdout
    assert ("peers/build.sh" in output, "raft_extension --no-download" in output) == (builds, builds)
    assert ("Without Go" in output, "Without Rust" in output) == (not builds, not builds)


@pytest.mark.skipif(not shutil.which("make"), reason="make is not installed")
@pytest.mark.parametrize("cargo", ["exit 127", "echo cargo 1.100.0"])
@pytest.mark.parametrize("target", ["cluster", "engine", "serve", "test", "quick"])
def test_only_make_cluster_and_make_engine_can_download_rust(target, cargo, tmp_path):
    path = write_programs(tmp_path, {"cargo": cargo}) + os.pathsep + os.environ["PATH"]
    command = ["make", "--dry-run", "--always-make", target]
    output = subprocess.run(command, cwd=ROOT, env={"PATH": path}, capture_output=True, text=True, check=True).stdout
    builds = [line for line in output.splitlines() if "pyetcd.cli.raft_extension" in line]
    assert any("--no-download" not in line for line in builds) == (target in ("cluster", "engine"))


def test_ctrl_c_during_the_first_mypyc_build_exits_without_a_traceback(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(build_mypyc, "FOLDER", tmp_path / "compiled")
    monkeypatch.setattr(build_mypyc, "CHECKSUM_FILE", tmp_path / "compiled" / "made-of")
    monkeypatch.setattr(build_mypyc, "has_compiler", lambda: True)
    monkeypatch.setattr(build_mypyc, "build_compiled", Mock(side_effect=KeyboardInterrupt))
    assert build_mypyc.main() == 130


def python_version(minor: int, prefix: str = "/usr") -> str:
    """Return a script that acts as Python 3.MINOR, but only prints a line instead of creating an environment."""
    version = f"import sys; sys.version_info = sys.version = (3, {minor}); sys.base_prefix = '{prefix}'"
    return f'[ "$1" = -c ] && exec "{sys.executable}" -Sc "{version}; $2"\necho "3.{minor} $*"'


def write_environment(directory, minor):
    (environment := directory / ".venv").mkdir()
    (environment / "pyvenv.cfg").touch()
    Path(write_programs(environment, {"python": python_version(minor), "pip": ""})).rename(environment / "bin")
    return environment


@pytest.mark.parametrize("name", ["python3.14", "python"])
def test_installed_python_with_rocksdict_is_used_without_a_download(name, tmp_path):
    output = make_environment(tmp_path, {"python3": python_version(15), name: python_version(14)}).stdout
    assert "3.14 -m venv" in output and "download_python.py" not in output


@pytest.mark.parametrize("minor", [8, 13, 15, 16])
def test_python_is_downloaded_if_the_only_installed_version_is_unsupported(minor, tmp_path):
    output = make_environment(tmp_path, {"python3": python_version(minor)}).stdout
    assert output.startswith(f"3.{minor} {ROOT}/tools/download_python.py .venv/conda-python\n")


def test_python_that_another_environment_has_downloaded_is_not_shared(tmp_path):
    output = make_environment(tmp_path, {"python3": python_version(14, "/other/conda-python")}).stdout
    assert "download_python.py" in output


@pytest.mark.skipif(not shutil.which("make"), reason="make is not installed")
@pytest.mark.parametrize(("minor", "action"), [(14, "3.14 -m venv"), (15, "download_python.py")])
def test_exported_python_variable_is_used_only_if_the_server_supports_that_version(minor, action, tmp_path):
    programs = {"python3": python_version(15), "named": python_version(minor), "sh": 'exec /bin/sh "$@"'}
    variables = {"PATH": write_programs(tmp_path, programs), "PYTHON": "named"}
    command = [shutil.which("make"), f"VENV={tmp_path}/venv", f"{tmp_path}/venv/pyvenv.cfg"]
    assert action in subprocess.run(command, cwd=ROOT, env=variables, capture_output=True, text=True).stdout


def test_exported_python_variable_with_arguments_selects_the_interpreter_that_it_runs(tmp_path):
    programs = {"python3": python_version(15), "named": python_version(14), "launcher": "echo named"}
    variables = {"PATH": write_programs(tmp_path, programs), "PYTHON": "launcher exec python"}
    command = ["/bin/sh", f"{ROOT}/tools/environment.sh", ".venv"]
    assert "3.14 -m venv" in subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True).stdout


@pytest.mark.parametrize("minor", [11, 15])
def test_existing_venv_with_an_unsupported_python_gets_a_supported_one_and_keeps_its_packages(minor, tmp_path):
    (packages := write_environment(tmp_path, minor) / f"lib/python3.{minor}").mkdir(parents=True)
    output = make_environment(tmp_path, {"python3": python_version(14)}).stdout
    assert "3.14 -m venv --without-pip .venv" in output and packages.exists()


def test_failed_download_leaves_the_existing_venv_unchanged(tmp_path):
    environment = write_environment(tmp_path, 15)
    done = make_environment(tmp_path, {"python3": python_version(15) + "; exit 1"})
    assert done.returncode == 1 and "download_python.py" in done.stdout and (environment / "bin/python").exists()


def test_selected_python_without_rocksdict_is_kept_by_later_runs(tmp_path):
    write_environment(tmp_path, 15)
    for selection in (["python3"], []):
        done = make_environment(tmp_path, {"python3": python_version(15), "python3.14": python_version(14)}, *selection)
        assert (done.returncode, done.stdout) == (0, "")


@pytest.mark.parametrize(("minor", "is_replaced"), [(14, True), (15, False), (9, False)])
def test_existing_venv_is_replaced_only_if_another_supported_python_is_selected(minor, is_replaced, tmp_path):
    write_environment(tmp_path, 15)
    done = make_environment(tmp_path, {"named": python_version(minor)}, "named")
    assert ("-m venv --clear" in done.stdout) == is_replaced


@pytest.mark.all
def test_venv_gets_python_314_from_conda_forge_and_the_second_run_does_nothing(tmp_path):
    too_new = f'[ "$1" = -c ] || {THIS_PYTHON}\n{python_version(15)}'
    command = ["/bin/sh", f"{ROOT}/tools/environment.sh", "my env"]
    variables = os.environ | {"PATH": write_programs(tmp_path, {"python3": too_new})}
    first, second = (subprocess.check_output(command, cwd=tmp_path, env=variables, text=True) for _ in range(2))
    assert "Downloading Python 3.14" in first and second == ""
    assert "(python 3.14)" in subprocess.check_output([tmp_path / "my env/bin/pip", "--version"], text=True)
