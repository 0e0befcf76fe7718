"""The server starts, keeps acknowledged writes and restarts on systems that lack some Linux system calls."""

from __future__ import annotations

import sys
from pathlib import Path
from urllib.request import urlopen

import pytest

from tests.servers import Server, etcdctl
from tests.upstream_tools import require_tool


@pytest.mark.all
@pytest.mark.parametrize("system", ["gvisor", "macos"])
def test_server_works_without_recent_linux_system_calls(system: str, tmp_path: Path) -> None:
    require_tool("etcdctl")
    with Server((sys.executable, "-m", "tests.e2e.without_linux", system), tmp_path) as server:
        assert etcdctl(server.endpoint, "put", "a", "b").stdout == b"OK\n"
        server.kill()
        server.start()
        assert etcdctl(server.endpoint, "get", "a", "--print-value-only").stdout == b"b\n"
        with urlopen(f"{server.url}/metrics") as answer:
            assert b"etcd_server_has_leader 1" in answer.read()
