"""Run a user-supplied shell command with a timeout. A cancellation shortens the timeout."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryFile
from typing import BinaryIO

from pyetcd.command_line.redact_args import program_only
from pyetcd.launch.watchdog import running_according_to_ps

from ..errors import MigrateError

POLL_SECONDS = 0.005
MAX_ERROR_BYTES = 4000


def run_command(
    command: str,
    environment: Mapping[str, str],
    seconds: float,
    is_canceled: Callable[[], bool] = lambda: False,
    grace: float = 0.0,
    *,
    directory: str | None = None,
    pid_file: Path | None = None,
) -> None:
    """Run a shell command. Raises MigrateError unless the command succeeds within ``seconds``.

    Once ``is_canceled`` returns true, the command has at most ``grace`` more seconds to finish before it is killed.
    Commands with the same ``pid_file`` do not overlap, even if the process that started the earlier one was killed.
    """
    if pid_file is not None:
        _end_orphan(pid_file, grace)
    with output_file() as stderr:
        process = subprocess.Popen(
            command,
            shell=True,
            env=environment,
            cwd=directory,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=stderr,
            start_new_session=True,  # Ctrl-C must reach only this process, which may have to undo the command
        )
        if pid_file is not None:
            with suppress(OSError):
                pid_file.write_text(_identity(process.pid))
        deadline = time.monotonic() + seconds
        while process.poll() is None:
            if is_canceled():  # An interrupted command can be harder to undo than a completed one, so it gets time.
                deadline = min(deadline, time.monotonic() + grace)
            if time.monotonic() > deadline:
                kill_group(process.pid)
                process.wait()
                reason = "was interrupted" if is_canceled() else "timed out"
                raise MigrateError(f"the command {program_only(command)} {reason} and was killed")
            time.sleep(POLL_SECONDS)
        if process.returncode:
            stderr.seek(max(0, stderr.seek(0, os.SEEK_END) - MAX_ERROR_BYTES))
            text = stderr.read(MAX_ERROR_BYTES).decode("utf-8", "replace").strip()
            failure = f"the command {program_only(command)} exited with status {process.returncode}"
            raise MigrateError(f"{failure}: {text}" if text else failure)


def output_file() -> BinaryIO:
    """Return a file instead of a pipe, which a daemon would keep open and which would kill it after our exit."""
    try:
        return TemporaryFile()
    except OSError:  # A full disk must not keep the clients blocked.
        return open(os.devnull, "r+b")


def _end_orphan(pid_file: Path, grace: float) -> None:
    with suppress(OSError, ValueError):
        saved, deadline = pid_file.read_text(), time.monotonic() + grace
        pid = int(saved.partition(" ")[0])
        while _identity(pid) == saved:
            if time.monotonic() > deadline:
                kill_group(pid)
                return
            time.sleep(POLL_SECONDS)


def _identity(pid: int) -> str:
    """Return a text that no other process has, even after a reboot, or "" for a zombie. Raises OSError."""
    if not Path("/proc/self").exists():
        return "".join(f"{pid} {started}" for _, started in running_according_to_ps(pid))
    state, *fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
    started, boot = int(fields[18]), Path("/proc/sys/kernel/random/boot_id").read_text()
    return "" if state == b"Z" else f"{pid} {started} {boot}"


def kill_group(pid: int) -> None:
    with suppress(ProcessLookupError):
        os.killpg(pid, signal.SIGKILL)
