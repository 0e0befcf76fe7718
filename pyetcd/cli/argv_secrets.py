"""Hides secrets in the arguments of this process, which every user of the machine can read with ``ps``.

The visible arguments change only at ``exec``. The process therefore re-executes itself immediately with redacted
arguments, keeping its PID. The original arguments are passed through a pipe.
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


def own_words() -> list[str]:
    """Return the original arguments. If they contain a secret, the process first re-executes itself to hide it."""
    if pipe := os.environ.pop(PIPE, ""):
        return _words_in(int(pipe))
    words = sys.argv[1:]
    if without_secrets(words) != words and sys.orig_argv[-len(words) :] == words:
        with suppress(OSError):  # If exec fails, continue with the secrets visible.
            start_again(words)
    return words


def start_again(words: Sequence[str]) -> NoReturn:
    """Re-execute this program with the given arguments, hiding their secrets. Raises OSError."""
    shown, python = without_secrets(words), sys.orig_argv[: len(sys.orig_argv) - len(sys.argv) + 1]
    if shown != list(words):
        os.environ[PIPE] = str(_pipe_with(words))
    try:
        os.execv(sys.executable, [*python, *shown])
    finally:
        os.environ.pop(PIPE, None)


def _pipe_with(words: Sequence[str]) -> int:
    """Write the arguments to a pipe, and return the descriptor from which the re-executed program reads them."""
    content = os.fsencode("\0".join(words))
    reading, writing = os.pipe()
    os.set_blocking(writing, False)
    if os.write(writing, content) < len(content):
        raise OSError("the command line is too long for a pipe")
    os.close(writing)
    os.set_inheritable(reading, True)
    return reading


def _words_in(pipe: int) -> list[str]:
    with open(pipe, "rb") as file:
        return os.fsdecode(file.read()).split("\0")
