"""The ``--offline`` option of `make quick`, which skips a test when the test starts a process or uses a socket.

An audit hook detects these operations anywhere in the process, so tests need no marker.
"""

from __future__ import annotations

import sys
from collections.abc import Generator

import pytest

_BLOCKED_EVENTS = {"subprocess.Popen", "os.fork", "os.posix_spawn", "socket.bind", "socket.connect"}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--offline", action="store_true", help="Skip tests that start a process or use a socket.")


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("--offline"):
        config.pluginmanager.register(Offline())


class Offline:
    """A pytest plugin that is active from the first test until the process exits. Audit hooks cannot be removed."""

    def __init__(self) -> None:
        self._blocked_event = ""

    def pytest_collection_finish(self) -> None:
        sys.addaudithook(self._skip_if_blocked)

    def _skip_if_blocked(self, event: str, _arguments: tuple[object, ...]) -> None:
        if event in _BLOCKED_EVENTS:
            self._blocked_event = event
            pytest.skip(f"--offline does not allow {event}")

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self) -> Generator[None, None, None]:
        """Skip a test whose cleanup fails after one of its operations was blocked."""
        self._blocked_event = ""
        try:
            yield
        except Exception:
            if self._blocked_event:
                pytest.skip(f"--offline does not allow {self._blocked_event}")
            raise
