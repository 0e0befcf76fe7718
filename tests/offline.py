"""The ``--offline`` option of `make quick`, which skips a test when the test starts a process or uses a socket.

An audit hook detects these operations anywhere in the process, so tests need no marker.
"""

from __future__ import annotations

import sys
from collections.abc import Generator

import pytest

_OUTSIDE = {"subprocess.Popen", "os.fork", "os.posix_spawn", "socket.bind", "socket.connect"}


class Offline:
    """A pytest plugin that is active from the first test until the process exits. Audit hooks cannot be removed."""

    def __init__(self) -> None:
        self._refused = ""

    def pytest_collection_finish(self) -> None:
        sys.addaudithook(self._refuse)

    def _refuse(self, event: str, _arguments: tuple[object, ...]) -> None:
        if event in _OUTSIDE:
            self._refused = event
            pytest.skip(f"--offline does not allow {event}")

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self) -> Generator[None, None, None]:
        """Skip a test whose cleanup fails after one of its operations was blocked."""
        self._refused = ""
        try:
            yield
        except Exception:
            if self._refused:
                pytest.skip(f"--offline does not allow {self._refused}")
            raise
