"""Hides the secrets in this process's command line, because ``ps`` shows the command line to every user.

The arguments that ``ps`` shows change only when a process calls ``exec``. The process therefore re-executes itself
immediately with redacted arguments, and keeps its PID. The re-executed program receives the original arguments through
a pipe.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import NoReturn

from pyetcd.command_line.redact_args import without_secrets

PIPE = "PYETCD_WORDS_IN"
"""The environment variable that holds the file descriptor of the pipe."""


def original_arguments() -> list[str]:
    """Return the command-line arguments as the user passed them, including any secrets.

    If a secret is still visible in the process list, the process first re-executes itself to hide the secret.
    """
    if pipe := os.environ.pop(PIPE, ""):
        return _read_from_pipe(int(pipe))
    argv = sys.argv[1:]
    if without_secrets(argv) != argv and sys.orig_argv[-len(argv) :] == argv:
        with suppress(OSError):  # If exec fails, continue with the secrets visible.
            reexecute(argv)
    return argv


def reexecute(argv: Sequence[str]) -> NoReturn:
    """Re-execute this program with the arguments ``argv``, without showing any secret in ``ps``.

    If ``argv`` contains a secret, the new command line is redacted, and the program receives the original arguments
    through a pipe.

    Raises OSError if the arguments do not fit in the pipe's buffer, or if the Python interpreter cannot be executed.
    """
    redacted, python = without_secrets(argv), sys.orig_argv[: len(sys.orig_argv) - len(sys.argv) + 1]
    if redacted != list(argv):
        os.environ[PIPE] = str(_write_to_pipe(argv))
    try:
        os.execv(sys.executable, [*python, *redacted])
    finally:
        os.environ.pop(PIPE, None)


def _write_to_pipe(argv: Sequence[str]) -> int:
    """Write ``argv`` to a new pipe, and return the file descriptor of the pipe's read end.

    After the process re-executes itself to hide secrets from ``ps``, it reads the original arguments from the pipe.
    """
    content = os.fsencode("\0".join(argv))
    read_fd, write_fd = os.pipe()
    os.set_blocking(write_fd, False)
    written = os.write(write_fd, content)
    os.close(write_fd)
    if written < len(content):
        os.close(read_fd)
        raise OSError(
            "cannot hide secrets from the process list, because the arguments are too long; shorten the command line"
        )
    os.set_inheritable(read_fd, True)
    return read_fd


def _read_from_pipe(pipe: int) -> list[str]:
    with open(pipe, "rb") as file:
        return os.fsdecode(file.read()).split("\0")
