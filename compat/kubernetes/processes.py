"""Manage the processes of the Kubernetes test scenario, wait for conditions, and measure CPU time."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from pyetcd.launch.polling import poll
from pyetcd.launch.temporary_process import start_process

STOP_SECONDS = 40.0
TICKS = os.sysconf("SC_CLK_TCK")


class ScenarioFailed(RuntimeError):
    """A process did not start, or an expected event did not occur. This ends the scenario."""


def wait_until(condition: Callable[[], bool], what: str, timeout: float, interval: float = 0.1) -> float:
    """Call ``condition`` every ``interval`` seconds until it returns true, and return the elapsed seconds.

    Raises ScenarioFailed after ``timeout`` seconds. ``what`` describes the condition in the error message.
    """
    started_at = time.monotonic()
    if not poll(condition, timeout, interval):
        raise ScenarioFailed(f"timed out after {timeout:.0f} s waiting for this condition: {what}")
    return time.monotonic() - started_at


def cpu_seconds_of(process: subprocess.Popen[bytes] | None) -> float:
    """Return the CPU time (user plus system) of a process, or 0 if it is not running."""
    if process is None or process.poll() is not None:
        return 0.0
    fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / TICKS


class Process:
    """A command whose output goes to ``log``. It can be started again after it has exited.

    ``options`` are additional arguments for ``subprocess.Popen``.
    """

    def __init__(self, command: Sequence[str], log: Path, **options: Any) -> None:
        self.command, self.log, self.options = list(command), log, options
        self.cpu_before = 0.0
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        with self.log.open("ab") as log:
            self._process = start_process(
                self.command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, **self.options
            )

    @property
    def running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def cpu_seconds(self) -> float:
        """Return the CPU time (user plus system) of this process in seconds, summed across restarts."""
        return self.cpu_before + cpu_seconds_of(self._process)

    def stop(self, signum: signal.Signals = signal.SIGTERM) -> None:
        """Send the signal ``signum`` and wait for the process to exit. If that takes over STOP_SECONDS, kill it."""
        if self._process is None or not self.running:
            return
        self.cpu_before += cpu_seconds_of(self._process)
        self._process.send_signal(signum)
        try:
            self._process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
