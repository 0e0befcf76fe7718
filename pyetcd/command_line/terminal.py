"""Decide whether a command may redraw the terminal."""

from __future__ import annotations

import os
from typing import IO


def is_in_background(stream: IO[str]) -> bool:
    """Return whether ``stream`` is a terminal that currently belongs to another job, such as the user's shell."""
    try:
        return os.tcgetpgrp(stream.fileno()) != os.getpgrp()
    except (OSError, ValueError):  # The stream is not this process's controlling terminal.
        return False


def can_redraw(stream: IO[str]) -> bool:
    """Return whether the command may erase lines. Ask each time, because ``bg`` and ``fg`` change the result."""
    return stream.isatty() and not is_in_background(stream)
