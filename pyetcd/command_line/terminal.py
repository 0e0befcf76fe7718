"""Decide whether a command may redraw the terminal, and show its progress there."""

from __future__ import annotations

import os
import sys
import time
from typing import IO

_PROGRESS_SECONDS = 0.2


def is_in_background(stream: IO[str]) -> bool:
    """Return whether ``stream`` is a terminal that currently belongs to another job, such as the user's shell."""
    try:
        return os.tcgetpgrp(stream.fileno()) != os.getpgrp()
    except (OSError, ValueError):  # The stream is not this process's controlling terminal.
        return False


def can_redraw(stream: IO[str]) -> bool:
    """Return whether the command may erase lines. Ask each time, because ``bg`` and ``fg`` change the result."""
    return stream.isatty() and not is_in_background(stream)


class StatusLine:
    """Shows a progress line if standard error is a terminal, and erases it at the end of the ``with`` block."""

    def __init__(self) -> None:
        self._shown = 0.0

    def __enter__(self) -> StatusLine:
        return self

    def __exit__(self, *exc: object) -> None:
        self._draw("")

    def show(self, text: str) -> None:
        if time.monotonic() - self._shown >= _PROGRESS_SECONDS:
            self._shown = time.monotonic()
            self._draw(text)

    def _draw(self, text: str) -> None:
        if can_redraw(sys.stderr):
            print(f"\r\x1b[K{text}", end="", file=sys.stderr, flush=True)
