"""Fixtures for a source, its mirror and a browser, and cleanup of client threads after each test."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.browser import Browser, require_chromium
from tests.migrate.migration_process import Mirror, upstream_server
from tests.migrate.workload import Watcher, Writer
from tests.servers import Server
from tests.upstream_tools import require_tool


@pytest.fixture(autouse=True)
def clients_end() -> Iterator[None]:
    """Stop leftover client threads, which would keep retrying against stopped servers and slow down later tests."""
    yield
    for thread in threading.enumerate():
        if isinstance(thread, Writer | Watcher):
            thread.end()


@pytest.fixture
def source(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Server]:
    """Return a running upstream etcd server. A test can select the version with an indirect parameter."""
    server = upstream_server(tmp_path / "source", program=(str(require_tool(getattr(request, "param", "etcd"))),))
    server.start()
    yield server
    server.kill()


@pytest.fixture
def mirror(source: Server, tmp_path: Path) -> Iterator[Mirror]:
    """Return a running mirror of the source."""
    server = Mirror([source.endpoint], tmp_path / "mirror")
    server.start()
    yield server
    server.kill()


@pytest.fixture
def browser(tmp_path: Path) -> Iterator[Browser]:
    found = Browser(require_chromium(), tmp_path / "profile")
    yield found
    found.close()
