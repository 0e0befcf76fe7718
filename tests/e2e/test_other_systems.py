"""A server starts, keeps what it acknowledged and starts again where calls of Linux are missing."""

from __future__ import annotations

import sys
from pathlib import Path
from urllib.request import urlopen

import pytest

from tests.peers import need
from tests.servers import Server, etcdctl


@pytest.mark.all
@pytest.mark.parametrize("system", ["gvisor", "macos"])
def test_a_server_without_the_calls_of_a_new_linux(system: str, tmp_path: Path) -> None:
    need("etcdctl")
    with Server((sys.executable, "-m", "tests.e2e.without_linux", system), tmp_path) as server:
        assert etcdctl(server.endpoint, "put", "a", "b").stdout == b"OK\n"
        server.kill()
        server.start()
        assert etcdctl(server.endpoint, "get", "a", "--print-value-only").stdout == b"b\n"
        with urlopen(f"{server.url}/metrics") as answer:
            assert b"etcd_server_has_leader 1" in answer.read()
