"""Print the recording proxy's messages to standard error.

Printing never raises an error or blocks the proxy.
"""

from __future__ import annotations

import sys
from contextlib import suppress
from typing import Any

from pyetcd.errors import sentence

MAX_WARNINGS = 40
MAX_WARNING_LENGTH = 400
"""Together, these limits keep the output smaller than the buffer of a pipe that nobody reads."""


def print_message(text: str) -> None:
    """Print a line to standard error.

    Control characters are replaced with spaces, because the text can contain data sent by clients.
    """
    line = "".join(each if each.isprintable() else " " for each in text)
    with suppress(OSError, ValueError):
        sys.stderr.write(f"pyetcd compat record: {line}\n")
        sys.stderr.flush()


class Warnings:
    """A log that prints each distinct message once."""

    def __init__(self) -> None:
        self._printed: set[str] = set()

    def warn(self, text: str, fields: Any = None, /, **extra: Any) -> None:
        if text in self._printed or len(self._printed) >= MAX_WARNINGS:
            return
        self._printed.add(text)
        details = ", ".join(f"{name.replace('_', ' ')}: {_plain(value)}" for name, value in extra.items())
        print_message((f"{text} ({details})" if details else text)[:MAX_WARNING_LENGTH])

    debug = info = error = warn


def _plain(value: object) -> str:
    return sentence(value) if isinstance(value, BaseException) else str(value)
