"""Data is unchanged after moving from upstream etcd to pyetcd and back, by snapshot or by data directory.

PYETCD_ROUND_TRIP_KEYS sets the number of keys. `make round-trip` uses the required 200,000 keys.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyetcd.cli.check_data_dir import CONSISTENT
from pyetcd.cli.check_data_dir import main as check
from tests.server.history import FLAGS, Client, fill, read_everything
from tests.servers import ADVERTISED_PEER, UPSTREAM_ETCD, Server, command_under_test
from tests.upstream_tools import require_tool

KEYS = int(os.environ.get("PYETCD_ROUND_TRIP_KEYS", "20000"))
IDENTITY = (
    "--name=default",
    f"--initial-cluster=default={ADVERTISED_PEER}",
    f"--initial-advertise-peer-urls={ADVERTISED_PEER}",
)


@pytest.fixture
def servers() -> Iterator[list[Server]]:
    """Yield a list of servers that are stopped at the end of the test."""
    running: list[Server] = []
    yield running
    for server in running:
        server.stop()


def on(servers: list[Server], command: tuple[str, ...], folder: Path, data_dir: Path | None = None) -> Server:
    server = Server(command, folder, FLAGS)
    server.data_dir = data_dir or server.data_dir
    servers.append(server)
    return server


def run(*command: object) -> str:
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, timeout=300)
    assert done.returncode == 0, done.stderr
    return done.stdout


def saved(server: Server, path: Path) -> Path:
    with Client(server, "root") as call:
        call.save(path)
    return path


def told_by(server: Server) -> dict[str, Any]:
    server.start()
    return read_everything(server)


@pytest.mark.all
def test_data_is_unchanged_after_round_trip_between_etcd_and_pyetcd(tmp_path: Path, servers: list[Server]) -> None:
    etcdutl = require_tool("etcdutl")
    require_tool("etcd")
    official = on(servers, UPSTREAM_ETCD, tmp_path / "official")
    official.start()
    fill(official, KEYS)
    expected = read_everything(official)
    theirs = saved(official, tmp_path / "theirs.db")
    official.stop()

    restored = on(servers, command_under_test(), tmp_path / "restored")
    run(*command_under_test(), "snapshot", "restore", theirs, f"--data-dir={restored.data_dir}", *IDENTITY)
    assert told_by(restored) == expected
    restored.stop()

    adopted = on(servers, command_under_test(), tmp_path / "adopted", official.data_dir)
    assert told_by(adopted) == expected
    ours = saved(adopted, tmp_path / "ours.db")
    adopted.stop()
    assert check([str(official.data_dir)]) == CONSISTENT

    statuses = [run(etcdutl, "snapshot", "status", path, "-w", "fields").split("\n") for path in (theirs, ours)]
    assert statuses[0][1:3] == statuses[1][1:3]  # the revision and the number of keys
    back = on(servers, UPSTREAM_ETCD, tmp_path / "back")
    run(etcdutl, "snapshot", "restore", ours, f"--data-dir={back.data_dir}", *IDENTITY)
    assert told_by(back) == expected
