"""Find out whether a server program is pyetcd or upstream etcd, and whether it accepts a command line."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from pathlib import PurePath

from ...errors import MigrateError

TIMEOUT_SECONDS = 20.0


class MayBeIncomplete(MigrateError):
    """A command line lacks a setting that a wrapper or another machine's environment may still supply."""


def is_wrapper(argv: Sequence[str]) -> bool:
    """Return whether the program is a shell script, or a command such as ``env`` that runs another program."""
    with suppress(OSError), open(shutil.which(argv[0]) or argv[0], "rb") as file:
        if re.match(rb"#!.*sh\b", file.readline(200)):
            return True
    return not re.search("etcd|python", PurePath(argv[0]).name)


def run_with_version_flag(argv: Sequence[str]) -> str:
    """Return the output of a command line with ``--version``, which parses all flags but starts no server.

    The result is "" after a timeout. Raises MigrateError if the program cannot run or rejects a flag.
    """
    try:
        process = subprocess.Popen(
            [*argv, "--version"],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            errors="replace",
            start_new_session=True,
        )
    except OSError as error:
        raise MigrateError(f"cannot start {argv[0]}: {error.strerror}") from None
    with process:
        try:
            output, _ = process.communicate(timeout=TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            return ""
        finally:
            if process.returncode is None:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
    if process.returncode:
        reason = output.strip().partition("\n")[0] or "no output"
        raise MigrateError(f"{argv[0]} exited with status {process.returncode}: {reason}")
    return output


def identify(argv: Sequence[str], *, may_run: bool) -> tuple[bool, str]:
    """Return whether the program is pyetcd, and its etcd version, or "" if the version is unknown.

    A program that cannot be asked is recognized by its name.
    """
    with suppress(MigrateError):  # The check of the complete command line reports this error.
        output = run_with_version_flag(argv) if may_run else ""
        if version := re.search(r"^etcd Version: (\S+)", output, re.MULTILINE):
            return "Git SHA: pyetcd" in output, version[1]
    names = [PurePath(word).name for word in argv if not word.startswith("-")]
    is_etcd = any(re.fullmatch(r"etcd([-_:]?v?\d.*)?", name) for name in names[:1] + names[-1:])
    return not is_etcd or any("pyetcd" in name for name in names), ""
