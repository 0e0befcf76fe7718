"""Run a user-supplied shell command with a timeout. A shutdown of the migration process shortens the timeout."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from collections.abc import Mapping
from contextlib import suppress
from threading import Event

from pyetcd.command_line.redact_args import program_only

from ..errors import MigrateError

POLL_SECONDS = 0.1


def run_command(
    command: str, environment: Mapping[str, str], seconds: float, shutdown: Event | None = None, grace: float = 0.0
) -> None:
    """Run a shell command. Raises MigrateError unless the command succeeds within ``seconds``.

    If the event ``shutdown`` is set, the command has at most ``grace`` more seconds to finish before it is killed.
    """
    process = subprocess.Popen(
        command,
        shell=True,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        start_new_session=True,  # Ctrl-C must reach only this process, which may have to undo the command
    )
    deadline = time.monotonic() + seconds
    while (stderr := _poll_stderr(process)) is None:
        if shutdown is not None and shutdown.is_set():
            # Do not kill the command immediately. An interrupted command can be harder to undo than a completed one.
            deadline, shutdown = min(deadline, time.monotonic() + grace), None
        if time.monotonic() > deadline:
            _kill(process)
            raise MigrateError(f"the command {program_only(command)} timed out and was killed")
    if process.returncode:
        text = stderr.decode("utf-8", "replace").strip()
        raise MigrateError(f"the command {program_only(command)} exited with status {process.returncode}: {text}")


def _poll_stderr(process: subprocess.Popen[bytes]) -> bytes | None:
    """Return the command's standard error output, or None if the command is still running."""
    try:
        return process.communicate(timeout=POLL_SECONDS)[1]
    except subprocess.TimeoutExpired:
        return None


def _kill(process: subprocess.Popen[bytes]) -> None:
    """Kill ``process`` and all other processes in its process group."""
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()
    assert process.stderr is not None
    process.stderr.close()
