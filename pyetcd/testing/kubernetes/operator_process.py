"""The subprocess of an operator under test."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from os import PathLike

from pyetcd.launch.split_command_line import split_command
from pyetcd.launch.temporary_process import start_process

_SIGKILL = 9


class OperatorProcess:
    """Has its own process group, so that a crash also ends the child of a wrapper such as ``go run``."""

    def __init__(self, command: str | Sequence[str | PathLike[str]], environment: Mapping[str, str]) -> None:
        self._command = split_command(command) if isinstance(command, str) else [os.fspath(each) for each in command]
        self._environment, self._directory = environment, os.getcwd()
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        self._process = start_process(
            self._command, env=self._environment, cwd=self._directory, stdin=subprocess.DEVNULL, process_group=0
        )

    def kill(self) -> None:
        process, self._process = self._process, None
        if process is not None:
            with suppress(ProcessLookupError, PermissionError):  # macOS raises the latter if all members have exited.
                os.killpg(process.pid, _SIGKILL)
            if (status := process.wait()) != -_SIGKILL:
                print(f"The operator {self._command[0]} exited by itself with status {status}.", file=sys.stderr)
