"""The README's uses, a move and forwarded writes work without Linux's files, sockets and system calls."""

import os
import re
import subprocess
import sys
from contextlib import closing

import pytest

from tests.migrate.methods.move.move_process import Move
from tests.migrate.migration_process import Mirror, run_subcommand, upstream_server
from tests.servers import command_under_test, etcdctl
from tests.upstream_tools import ROOT, TOOLS_DIRECTORY, skip_or_fail

pytestmark = pytest.mark.all


@pytest.fixture
def folder(tmp_path, monkeypatch):
    """Simulate macOS in every Python subprocess, and return a directory that is too long for a socket's address."""
    simulation = ROOT / "tests/e2e/without_linux.py"
    (tmp_path / "sitecustomize.py").write_text(f"{simulation.read_text()}\nlike_macos()\n")
    (long := tmp_path / ("x" * 110)).mkdir()
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setenv("TMPDIR", str(long))
    assert run(long, sys.executable, "-c", "import os; print(os.path.exists('/proc'))") == "False\n"
    return long


@pytest.fixture
def source(tmp_path):
    with upstream_server(tmp_path / "source") as server:
        etcdctl(server.endpoint, "put", "greeting", "hello")
        yield server


def run(folder, *command):
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_one_time_copy_completes(folder, source):
    assert "is complete" in run(folder, *command_under_test(), "migrate", f"--from={source.url}", "--once")


def test_mirror_forwards_a_write(folder, source):
    with Mirror([source.endpoint], folder, "--forward-writes") as mirror:
        assert etcdctl(mirror.endpoint, "put", "a", "b").returncode == 0
        assert etcdctl(source.endpoint, "get", "a").stdout == b"a\nb\n"
        run_subcommand("stop", mirror.data_dir)
        assert mirror.process.wait(120) == 0


def test_move_cuts_over_and_rolls_back(folder, source):
    with upstream_server(folder / "target") as target, closing(Move(source, target, folder)) as move:
        move.start()
        move.send("verify")
        move.send("cutover", "--hold-command=true", "--route-command=true")
        etcdctl(target.endpoint, "put", "a", "b")
        move.send("rollback")
        assert etcdctl(source.endpoint, "get", "a").stdout == b"a\nb\n"


def test_conformance_run_writes_its_report(folder):
    pyetcd = command_under_test()
    run(folder, *pyetcd, "conformance", "run", f"--server={pyetcd[0]}", "--only=kv/put*", "--html=report.html")
    assert (folder / "report.html").exists()


def test_kubernetes_test_of_the_readme_passes(folder, monkeypatch):
    programs = TOOLS_DIRECTORY.parent / "conda/bin"
    if not programs.exists():
        skip_or_fail("kube-apiserver is not installed: run `make backup-peers`")
    monkeypatch.setenv("PATH", str(programs), prepend=os.pathsep)
    monkeypatch.setenv("HOME", str(folder))
    example = re.search(r"```python\n(import pytest\nfrom kubernetes.*?)```", (ROOT / "README.md").read_text(), re.S)
    (folder / "test_kubernetes.py").write_text(example[1])
    plugins = "--disable-plugin-autoload", "-p", "pyetcd_entry.pytest_plugin"
    assert "1 passed" in run(folder, sys.executable, "-m", "pytest", *plugins)
