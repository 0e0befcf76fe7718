"""Run a client's test program against one server, and parse its output (compat/README.md#the-output-protocol)."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO

from pyetcd.launch.temporary_process import start_process

from .result_types import Line, NotRun, Target, Transcript

LINE = re.compile(r"([a-z][a-z0-9-]*): (.*)")
CANNOT_RUN = 77
MAX_UNPARSED_LINES = 6
CLEANUP_SECONDS = 30.0

Mask = tuple[re.Pattern[str], str]


def run_program(
    command: Sequence[str], environment: Mapping[str, str], target: Target, masks: Sequence[Mask], timeout: float
) -> Transcript:
    """Run a client's test program for at most ``timeout`` seconds, and return its parsed output.

    Raises NotRun if the program cannot be started, or if it reports that it cannot run on this machine (exit status
    77).
    """
    started_at = time.monotonic()
    errors = target.folder / "stderr"
    with errors.open("wb") as stderr:
        try:
            process = start_process(
                command,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=stderr,
                env=_environment(environment, target),
                cwd=target.folder,
                text=True,
                errors="replace",
                start_new_session=True,
            )
        except OSError as error:
            raise NotRun(f"{command[0]} cannot be started: {error.strerror}") from None
    reader = _Reader(target, masks)
    timed_out = threading.Event()

    def time_out() -> None:
        timed_out.set()
        _stop(process)

    watchdog = threading.Timer(timeout, time_out)
    watchdog.start()
    try:
        reader.read(process)
        status = process.wait()
    finally:
        watchdog.cancel()
        _stop(process)
    unparsed = _unparsed_output(reader.unparsed, errors)
    if status == CANNOT_RUN:
        raise NotRun(
            unparsed[-1]
            if unparsed
            else "the test program reported that it cannot run on this machine (exit status 77)"
        )
    failure = f"timed out after {timeout:.0f} s" if timed_out.is_set() else _failure(status, unparsed)
    return Transcript(tuple(reader.lines), failure, time.monotonic() - started_at, reader.measures)


def _environment(extra_env: Mapping[str, str], target: Target) -> dict[str, str]:
    """Return the environment variables for a test program, without inherited etcd settings such as ``ETCDCTL_*``."""
    plain = {name: value for name, value in os.environ.items() if not name.startswith(("ETCD", "PYTHONPATH"))}
    return {
        **plain,
        "COMPAT_ENDPOINT": target.endpoint,
        "COMPAT_TARGET": target.name,
        "COMPAT_FOLDER": str(target.folder),
        "COMPAT_SERVER": target.command,
        "COMPAT_TOOLS": str(target.tools),
        "PYTHONUNBUFFERED": "1",
        **extra_env,
    }


class _Reader:
    """Parses a test program's output, and restarts the server when the program prints ``!restart``."""

    def __init__(self, target: Target, masks: Sequence[Mask]) -> None:
        self.target = target
        self.masks = [
            (re.compile(re.escape(target.endpoint)), "SERVER"),
            (re.compile(re.escape(str(target.folder))), "FOLDER"),
            *masks,
        ]
        self.lines: list[Line] = []
        self.unparsed: list[str] = []
        self.measures: dict[str, float] = {}

    def read(self, process: subprocess.Popen[str]) -> None:
        assert process.stdout is not None and process.stdin is not None
        for raw in process.stdout:
            self._handle_line(raw.rstrip("\r\n"), process.stdin)

    def _handle_line(self, text: str, stdin: IO[str]) -> None:
        if text == "!restart":
            self.target.restart()
            _write_stdin(stdin, "restarted\n")
        elif text.startswith("!measure "):
            name, _, value = text.removeprefix("!measure ").rpartition(" ")
            self.measures[name] = float(value)
        elif found := LINE.fullmatch(text):
            self.lines.append(Line(found[1], self._masked(found[2])))
        else:
            self.unparsed.append(text)

    def _masked(self, text: str) -> str:
        for pattern, by in self.masks:
            text = pattern.sub(by, text)
        return text


def _write_stdin(stdin: IO[str], text: str) -> None:
    try:
        stdin.write(text)
        stdin.flush()
    except BrokenPipeError:
        return


def _failure(status: int, unparsed: Sequence[str]) -> str:
    if status == 0:
        return ""
    return " | ".join([f"exit status {status}", *unparsed[-MAX_UNPARSED_LINES:]])


def _unparsed_output(stdout: Sequence[str], errors: Path) -> list[str]:
    output = errors.read_text(errors="replace").strip().splitlines()
    return [line[:300] for line in [*stdout, *output] if line.strip()]


def _stop(process: subprocess.Popen[str]) -> None:
    """Give a test program time to clean up, and then kill the program's entire process group."""
    process.terminate()
    with suppress(subprocess.TimeoutExpired):
        process.wait(CLEANUP_SECONDS)
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
