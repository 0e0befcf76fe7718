"""Start and stop a program that serves, with its output in a file."""

from __future__ import annotations

import os
import shlex
import subprocess
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Self

from pyetcd.launch.command import words_of
from pyetcd.launch.folder import TemporaryFolder
from pyetcd.launch.proxies import exceptions

READY_SECONDS = 30.0
STOP_SECONDS = 60.0
SHOWN_BYTES, SHOWN_LINES = 2000, 3  # of the log of a server that did not come up


class NotReady(RuntimeError):
    """The server could not be started, ended, or did not answer in time; with the end of its log.

    ``sentence``: the same on one line.
    """

    def __init__(self, problem: str, log: str = "") -> None:
        super().__init__(f"{problem}\n{log[-SHOWN_BYTES:]}".rstrip())
        last = " | ".join(log.strip().splitlines()[-SHOWN_LINES:])[-600:]
        self.sentence = f"{problem}: {last}" if last else problem


class Program:
    """A program that serves, as a process of its own.

    ``command`` with its own flags, if any, and those of ``flags``, whose last word counts.  ``folder``: for its data
    and its log; without one they go with ``close``.  Subclasses say what is started, and when it is ready.
    """

    cwd: Path | None = None
    process_group: int | None = None  # 0: a new one for each start
    pause = 0.02  # seconds between two questions whether it is ready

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
        self.command = tuple(words_of(command) if isinstance(command, str) else command)
        self.flags = tuple(flags)
        self.environment = dict(environment or {})
        self.log = self.folder / "log"
        self.log_start = 0  # where the present process began to write
        self.process: subprocess.Popen[bytes] | None = None

    def arguments(self) -> list[str]:
        """Return the whole command."""
        raise NotImplementedError

    def is_ready(self) -> bool:
        """Return whether it serves clients."""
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
        assert self.process is not None, "the server is not running"
        return self.process.pid

    # -- its life ----------------------------------------------------------------------------------------------------

    def start(self, timeout: float = READY_SECONDS) -> float:
        """Start and wait until it is ready; return the seconds that took.

        Raises NotReady, and then it does not run.
        """
        begun = time.perf_counter()
        self.launch()
        assert self.process is not None
        while not self.is_ready():
            status = self.process.poll()
            if status is not None or time.perf_counter() - begun > timeout:
                self.kill()
                problem = f"was not ready within {timeout:g} s" if status is None else f"exited with {status}"
                raise NotReady(f"{shlex.join(self.command)} {problem}", self.log_text(self.log_start))
            time.sleep(self.pause)
        return time.perf_counter() - begun

    def launch(self) -> int:
        """Start without waiting; return where in the log that begins.

        Raises NotReady when there is no such program.
        """
        self.folder.mkdir(parents=True, exist_ok=True)
        with self.log.open("ab") as log:
            self.log_start = log.tell()
            environment = {**os.environ, **exceptions(os.environ), **self.environment}
            try:
                self.process = subprocess.Popen(
                    self.arguments(),
                    cwd=self.cwd,
                    env=environment,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    process_group=self.process_group,
                )
            except OSError as error:
                raise NotReady(f"{self.command[0]} cannot be started: {error.strerror}") from None
        return self.log_start

    def log_text(self, start: int = 0) -> str:
        """Return its log, from there on."""
        with self.log.open("rb") as log:
            log.seek(start)
            return log.read().decode("utf-8", "replace")

    def stop(self, timeout: float = STOP_SECONDS) -> int:
        """Send SIGTERM and wait; return the exit status (killed when it does not end in time)."""
        if self.process is None:
            return 0
        self._terminate()
        try:
            self.process.wait(timeout)
        except subprocess.TimeoutExpired:
            return self.kill()
        return self._ended()

    def _terminate(self) -> None:
        assert self.process is not None
        self.process.terminate()

    def kill(self) -> int:
        """Send SIGKILL, which from outside is a crash of the process; return the exit status."""
        if self.process is None:
            return 0
        self.process.kill()
        return self._ended()

    def _ended(self) -> int:
        assert self.process is not None
        status = self.process.wait()
        self.process = None
        return status

    def restart(self) -> None:
        """Restart it on the same data and ports.  Raises NotReady."""
        self.stop()
        self.start()

    def close(self) -> None:
        """End it; its temporary folder goes, too."""
        self.kill()
        if self._temporary is not None:
            self._temporary.remove()
