"""The fast launcher that tests use starts ``pyetcd`` as a child process that behaves like an ordinary start."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.fast_start import PROGRAM
from tests.servers import command_under_test

quick = pytest.mark.skipif(sys.platform != "linux", reason="the fork server is not in use")


def outcome(words: list[str], directory: Path, *, ordinary: bool) -> tuple[int, str, str]:
    """Run pyetcd, and return its exit status and output. Starting it through ``env`` bypasses the fork server."""
    command = [*(["env"] if ordinary else []), *command_under_test(), *words]
    done = subprocess.run(command, cwd=directory, env={**os.environ, "ETCD_NAME": "x"}, capture_output=True, text=True)
    return done.returncode, done.stdout, done.stderr


@quick
@pytest.mark.parametrize("words", ["--version", "--nonsense", "check nothing", "snapshot status nothing", "migrate"])
def test_fast_launcher_gives_the_same_output_and_exit_status_as_a_normal_start(words: str, tmp_path: Path) -> None:
    quick, ordinary = (outcome(words.split(), tmp_path, ordinary=ordinary) for ordinary in (False, True))
    assert quick == ordinary
    assert any(quick[1:])


@quick
def test_fast_launcher_starts_pyetcd_as_a_child_with_the_given_directory_and_environment(tmp_path: Path) -> None:
    urls = [f"--{name}=unix://{name}" for name in ("listen-client-urls", "advertise-client-urls")]
    words = [PROGRAM, "--data-dir=here", *urls, "--listen-peer-urls=http://127.0.0.1:0"]
    log = tmp_path / "log"
    with log.open("w") as output:
        server = subprocess.Popen(words, cwd=tmp_path, env={**os.environ, "ETCD_NAME": "named"}, stderr=output)
    try:
        while "ready to serve client requests" not in log.read_text():
            assert server.poll() is None, log.read_text()
        parent = Path(f"/proc/{server.pid}/stat").read_text().rpartition(")")[2].split()[1]
        assert int(parent) == os.getpid()
        assert (tmp_path / "here").is_dir() and '"name":"named"' in log.read_text()
    finally:
        server.kill()
    assert server.wait() == -9
