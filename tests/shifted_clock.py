"""Shift the system clock of a Python child process, without changing its monotonic clock."""

from __future__ import annotations

from pathlib import Path

from tests.fork_server import STARTUP_HOOK

HOOK = """\
import os, time
real_time_ns = time.time_ns
time.time_ns = lambda: real_time_ns() + int(os.readlink({link!r})) * 10**9
time.time = lambda: time.time_ns() / 1e9
"""


class ShiftedClock:
    """The clock of the processes that are started with ``environment``."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir()
        self._link = directory / "seconds"
        (directory / "sitecustomize.py").write_text(HOOK.format(link=str(self._link)))
        self.environment = {"PYTHONPATH": str(directory), STARTUP_HOOK: str(directory)}
        self.shift(0)

    def shift(self, seconds: int) -> None:
        """Set the clock this many seconds ahead of the real time."""
        scratch = self._link.with_name("next")
        scratch.symlink_to(str(seconds))
        scratch.replace(self._link)
