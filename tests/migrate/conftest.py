"""A source and its mirror; clients and browsers, which end with their test, also when it fails."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.browser import Browser, need_chromium
from tests.migrate.migration_process import Mirror, official
from tests.migrate.workload import Watcher, Writer
from tests.servers import Server
from tests.upstream_tools import need


@pytest.fixture(autouse=True)
def clients_end() -> Iterator[None]:
    """Else they call servers that are gone for the rest of the run, which makes all tests that follow slow."""
    yield
    for thread in threading.enumerate():
        if isinstance(thread, Writer | Watcher):
            thread.end()


@pytest.fixture
def source(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Server]:
    """Return official etcd, of another release where a test asks for one."""
    server = official(tmp_path / "source", program=(str(need(getattr(request, "param", "etcd"))),))
    server.start()
    yield server
    server.kill()


@pytest.fixture
def mirror(source: Server, tmp_path: Path) -> Iterator[Mirror]:
    """Return a migration that follows the source."""
    server = Mirror([source.endpoint], tmp_path / "mirror")
    server.start()
    yield server
    server.kill()


@pytest.fixture
def browser(tmp_path: Path) -> Iterator[Browser]:
    found = Browser(need_chromium(), tmp_path / "profile")
    yield found
    found.close()
