"""Run the examples of docs/guides/twisted.md on Twisted's default reactor and on the uvloop reactor."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from pyetcd.client import Client
from pyetcd.launch.ports import free_port
from pyetcd.operations.logs import messages
from tests.clusters.cluster import Cluster, eventually
from tests.doc_pages import DOCS, blocks
from tests.upstream_tools import require_raft_extension

PAGE = "guides/twisted.md"
TWISTD = str(Path(sys.executable).parent / "twistd")
REACTORS = pytest.mark.parametrize("reactor", [[], ["--reactor=uvloop"]], ids=["epoll", "uvloop"])


def flags(folder: Path, port: int) -> list[str]:
    client, peer = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{free_port()}"
    return [
        f"--data-dir={folder / 'data'}",
        f"--listen-client-urls={client}",
        f"--advertise-client-urls={client}",
        f"--listen-peer-urls={peer}",
    ]


def serve_and_stop(arguments: list[str], folder: Path, port: int) -> str:
    """Start twistd, write and read a key, stop twistd, and return its output."""
    path = folder / "said"
    environment = {
        **os.environ,
        "PYTHONPATH": str(DOCS.parent),
        "PYTHONUNBUFFERED": "1",
    }  # twistd finds the plugin here
    with path.open("w") as output:
        process = subprocess.Popen([TWISTD, *arguments], cwd=folder, env=environment, stdout=output, stderr=output)
    try:
        eventually(lambda: messages.SERVING_INSECURELY in path.read_text() or process.poll() is not None)
        with Client(f"127.0.0.1:{port}") as client:
            client.put("a", "1")
            assert client.get("a").text == "1"
        process.send_signal(signal.SIGTERM)
        process.wait(60)
    finally:
        process.kill()
        process.wait()
    return path.read_text()


@pytest.mark.all
@REACTORS
def test_etcd_service_embedded_in_a_twisted_application_serves_clients_and_stops_cleanly(
    reactor: list[str], tmp_path: Path
) -> None:
    port = free_port()
    (program,) = blocks(PAGE, "python")
    (tmp_path / "app.py").write_text(program.replace('["--data-dir=/var/lib/app"]', repr(flags(tmp_path, port))))
    output = serve_and_stop([*reactor, "-n", "--pidfile=", "-y", "app.py"], tmp_path, port)
    assert f"etcd serves 127.0.0.1:{port}" in output
    assert "Server Shut Down" in output and "Traceback" not in output


@REACTORS
def test_twistd_plugin_serves_clients_and_stops_cleanly(reactor: list[str], tmp_path: Path) -> None:
    port = free_port()
    (command,) = blocks(PAGE, "sh")
    name, nodaemon, plugin, *rest = command.split()
    assert (name, nodaemon, plugin, len(rest)) == ("twistd", "-n", "pyetcd", 2)
    output = serve_and_stop([*reactor, "-n", "--pidfile=", plugin, *flags(tmp_path, port)], tmp_path, port)
    assert "Server Shut Down" in output and "Traceback" not in output


def test_twistd_plugin_rejects_an_unknown_flag() -> None:
    environment = {**os.environ, "PYTHONPATH": str(DOCS.parent)}
    done = subprocess.run([TWISTD, "pyetcd", "--nonsense"], env=environment, capture_output=True, text=True, timeout=60)
    assert done.returncode == 1 and "flag provided but not defined: -nonsense" in done.stdout + done.stderr


@pytest.mark.all
@REACTORS
def test_twistd_exits_cleanly_when_its_member_is_removed_from_the_cluster(reactor: list[str], tmp_path: Path) -> None:
    require_raft_extension()
    cluster = Cluster("ppp", tmp_path)
    member, pidfile = cluster.members["c"], tmp_path / "twistd.pid"
    member.command = (TWISTD, *reactor, "--nodaemon", f"--pidfile={pidfile}", "pyetcd")
    member.environment["PYTHONPATH"] = str(DOCS.parent)
    with cluster:
        assert pidfile.exists() and member.process is not None
        cluster.remove("c")
        assert member.process.wait(60) == 0
        assert "Server Shut Down" in member.log_text() and "Traceback" not in member.log_text()
        assert not pidfile.exists()
