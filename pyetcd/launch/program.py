"""Start and stop a server subprocess whose output goes to a log file."""

from __future__ import annotations

import shlex
import signal
import subprocess
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Self

from pyetcd.launch import watchdog
from pyetcd.launch.split_command_line import split_command
from pyetcd.launch.temp_directory import TemporaryFolder
from pyetcd.launch.temporary_process import WATCHDOG, inherited_environment, start_process
from pyetcd.launch.tools import install_advice

READY_SECONDS = 30.0
STOP_SECONDS = 60.0
FORWARD_SECONDS = 5.0  # how long a process may take to stop its descendants itself
SHOWN_BYTES, SHOWN_LINES = 2000, 3  # how much of the log NotReady includes


class NotReady(RuntimeError):
    """The server could not be started, exited during startup, or was not ready in time.

    Args:
        problem: Description of the failure.
        log: The text of the server's log. The error message includes the end of the log.
        status: The server's exit status, if it has exited by itself.

    Attributes:
        sentence: The description of the failure and the last lines of the log, joined into a single line.
    """

    def __init__(self, problem: str, log: str = "", status: int | None = None) -> None:
        super().__init__(f"{problem}\n{log[-SHOWN_BYTES:]}".rstrip())
        last = " | ".join(log.strip().splitlines()[-SHOWN_LINES:])[-600:]
        self.sentence = f"{problem}: {last}" if last else problem
        self.status = status


class Program:
    """The base class of servers that run as a subprocess. Subclasses implement ``arguments`` and ``is_ready``.

    Args:
        command: Command to run, optionally with flags.
        folder: Directory for the data and the log. If None, a temporary directory is used, and ``close`` deletes it.
        flags: Additional flags, which override earlier flags.
        environment: Additional environment variables.
    """

    cwd: Path | None = None
    process_group: int | None = None  # 0 creates a new process group for each start
    pause = 0.02  # seconds between readiness checks

    def __init__(
        self,
        command: str | Sequence[str],
        folder: Path | None,
        flags: Sequence[str],
        environment: Mapping[str, str] | None = None,
    ) -> None:
        self._temporary: TemporaryFolder | None = None
        if folder is None:
            self._temporary = TemporaryFolder("etcd-")
            folder = self._temporary.path
        self.folder = folder
        self.command = tuple(split_command(command) if isinstance(command, str) else command)
        self.flags = tuple(flags)
        self.environment = dict(environment or {})
        self.log = self.folder / "log"
        self.log_start = 0  # the log offset at which the current process started writing
        self.process: subprocess.Popen[bytes] | None = None
        self._descendants: set[watchdog.Process] = set()  # such as the server behind a wrapper script

    def arguments(self) -> list[str]:
        """Return the complete command line."""
        raise NotImplementedError

    def is_ready(self) -> bool:
        """Return whether the server serves clients."""
        raise NotImplementedError

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def pid(self) -> int:
        """The process ID. It is available only while the server is running."""
        assert self.process is not None, "the server is not running"
        return self.process.pid

    # -- lifecycle ---------------------------------------------------------------------------------------------------

    def start(self, timeout: float = READY_SECONDS) -> float:
        """Start the process, and wait until the server is ready.

        Args:
            timeout: Maximum number of seconds to wait.

        Returns:
            The startup time, in seconds.

        Raises:
            NotReady: If the process cannot be started, exits, or is not ready in time. No process is left running.
        """
        started = time.perf_counter()
        self.launch()
        launch_seconds = time.perf_counter() - started
        return launch_seconds + self.wait_until_ready(timeout)

    def wait_until_ready(self, timeout: float = READY_SECONDS) -> float:
        """Wait until the server that ``launch`` has started is ready.

        Args:
            timeout: Maximum number of seconds to wait.

        Returns:
            The number of seconds that the server took.

        Raises:
            NotReady: If the process exits, or is not ready in time. No process is left running.
        """
        started = time.perf_counter()
        assert self.process is not None
        while not self.is_ready():
            status = self.process.poll()
            if status is not None or time.perf_counter() - started > timeout:
                self.kill()
                problem = f"was not ready within {timeout:g} s" if status is None else f"exited with {status}"
                raise NotReady(f"{shlex.join(self.command)} {problem}", self.log_text(self.log_start), status)
            time.sleep(self.pause)
        seconds = time.perf_counter() - started
        self._remember_descendants(watchdog.with_descendants(self._own_process()))
        return seconds

    def _own_process(self) -> set[watchdog.Process]:
        return set(watchdog.running(self.pid)) if self.process is not None and self.process.poll() is None else set()

    def _remember_descendants(self, processes: list[watchdog.Process]) -> None:
        """Remember the descendants, which cannot be found once their parent has exited."""
        for process in processes:
            if process[0] != self.pid and process not in self._descendants:
                self._descendants.add(process)
                WATCHDOG.watch(process[0], None)

    def _signal_descendants(self, number: int) -> None:
        if self._descendants:
            self._descendants = watchdog.send(self._descendants, number)

    def launch(self) -> int:
        """Start the process without waiting for it.

        Returns:
            The offset in the log file at which the output of this process starts.

        Raises:
            NotReady: If the command cannot be executed.
        """
        self.folder.mkdir(parents=True, exist_ok=True)
        with self.log.open("ab") as log:
            self.log_start = log.tell()
            arguments = self.arguments()
            try:
                self.process = start_process(
                    arguments,
                    cwd=self.cwd,
                    env=inherited_environment(arguments) | self.environment,
                    temporary_directory=self._temporary.path if self._temporary else None,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    process_group=self.process_group,
                )
            except OSError as error:
                advice = install_advice(self.command[0])
                raise NotReady(f"{self.command[0]} cannot be started: {error.strerror}{advice}") from None
        return self.log_start

    def log_text(self, start: int = 0) -> str:
        """Read the server's log.

        Args:
            start: Byte offset to read from, such as the result of ``launch``.

        Returns:
            The log text.
        """
        with self.log.open("rb") as log:
            log.seek(start)
            return log.read().decode("utf-8", "replace")

    def stop(self, timeout: float = STOP_SECONDS) -> int:
        """Send SIGTERM to the process and then to its descendants, and wait for all of them to exit.

        Args:
            timeout: Seconds after which the process is killed.

        Returns:
            The exit status, or 0 if the server was not running. If a signal ended the process, the status is the
            negative signal number.
        """
        if self.process is None:
            return 0
        deadline = time.monotonic() + timeout
        with watchdog.paused(self._own_process()) as processes:
            self._remember_descendants(processes)
            self._terminate()
        with suppress(subprocess.TimeoutExpired):  # A second SIGTERM would cut some servers' shutdown short.
            self.process.wait(min(timeout / 2, FORWARD_SECONDS))
        self._signal_descendants(signal.SIGTERM)
        try:
            self.process.wait(deadline - time.monotonic())
        except subprocess.TimeoutExpired:
            return self.kill()
        self._descendants = watchdog.wait(self._descendants, deadline - time.monotonic())
        return self.kill() if self._descendants else self._ended()

    def _terminate(self) -> None:
        assert self.process is not None
        self.process.terminate()

    def kill(self) -> int:
        """Send SIGKILL to the process and its descendants, to simulate a crash.

        Returns:
            The exit status, or 0 if the server was not running.
        """
        if self.process is None:
            return 0
        with watchdog.paused(self._own_process()) as processes:
            self._remember_descendants(processes)
            self.process.kill()
            self._signal_descendants(signal.SIGKILL)
        self._descendants = watchdog.wait(self._descendants, STOP_SECONDS)
        return self._ended()

    def _ended(self) -> int:
        assert self.process is not None
        status = self.process.wait()
        self.process = None
        return status

    def restart(self) -> None:
        """Stop the server, and start it again with the same data and ports.

        Raises:
            NotReady: If the server fails to start.
        """
        self.stop()
        self.start()

    def close(self) -> None:
        """Kill the process, and delete its directory if the directory is temporary."""
        self.kill()
        if self._temporary is not None:
            self._temporary.remove()
