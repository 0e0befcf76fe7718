"""Fixtures for end-to-end tests.

Each test file gets a new etcd server and a new pyetcd server with the same identity.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.servers import UPSTREAM_ETCD, Server, command_under_test
from tests.upstream_tools import require_tool


@pytest.fixture(scope="module")
def official(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    require_tool("etcd")
    server = Server(UPSTREAM_ETCD, tmp_path_factory.mktemp("official"))
    server.start()
    yield server
    server.stop()


@pytest.fixture(scope="module")
def ours(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    server = Server(command_under_test(), tmp_path_factory.mktemp("ours"))
    server.start()
    yield server
    server.stop()
