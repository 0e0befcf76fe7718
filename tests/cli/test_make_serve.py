"""``make serve`` prints four lines when the server is ready, and nothing else unless there is a problem."""

from __future__ import annotations

import json
import shlex
import signal
import subprocess
import sys
from pathlib import Path
from urllib.request import urlopen

import pytest

from pyetcd.testing import Etcd
from tests.servers import free_ports
from tools.run_server import example_put_command


@pytest.fixture
def etcdctl(tmp_path: Path) -> str:
    """Return a directory for PATH that contains a placeholder ``etcdctl``."""
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin" / "etcdctl").touch(0o755)
    return str(tmp_path / "bin")


def test_ready_server_prints_url_data_directory_and_next_steps(tmp_path: Path, etcdctl: str) -> None:
    client, peer = next(free_ports), next(free_ports)
    flags = [
        f"--data-dir={tmp_path}/data",
        f"--listen-client-urls=http://127.0.0.1:{client}",
        f"--advertise-client-urls=http://127.0.0.1:{client}",
        f"--listen-peer-urls=http://127.0.0.1:{peer}",
    ]
    argv = [sys.executable, "-m", "tools.run_server", *flags]
    server = subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env={"PATH": etcdctl})
    assert server.stdout is not None
    try:
        output = [server.stdout.readline() for _ in range(4)]
    finally:
        server.send_signal(signal.SIGINT)
        rest = server.communicate(timeout=60)[0]
    assert f"http://127.0.0.1:{client}" in output[0]
    assert f"{tmp_path}/data" in output[1]
    assert f"etcdctl --endpoints=http://127.0.0.1:{client} put" in output[2]
    assert "make cluster" in output[3]
    assert rest == ""


def test_make_serve_suggests_a_working_curl_command_if_etcdctl_is_not_installed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("PATH", "")
    with Etcd() as etcd:
        _, url, _, body = shlex.split(example_put_command(etcd.url))
        with urlopen(url, body.encode(), timeout=60) as answer:
            assert "header" in json.load(answer)
        stored = etcd.client().get("greeting")
    assert stored is not None and stored.text == "hello"
