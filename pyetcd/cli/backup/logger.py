"""The logger of the long-running backup subcommands."""

from __future__ import annotations

import sys
from typing import Any

from pyetcd.backup.time_format import format_time, now
from pyetcd.command_line.terminal import can_redraw
from pyetcd.errors import sentence


class PlainLog:
    """A logger that writes human-readable lines to standard error.

    On a terminal, the logger erases the backup's status line before it writes a log line.
    """

    def info(self, text: str, /, **fields: Any) -> None:
        details = ", ".join(f"{name.replace('_', ' ')}: {_plain(value)}" for name, value in fields.items())
        clear = "\r\033[K" if can_redraw(sys.stderr) else ""
        print(f"{clear}{format_time(now())}  {text}{f' ({details})' if details else ''}", file=sys.stderr, flush=True)

    warn = error = info


def _plain(value: object) -> str:
    return sentence(value) if isinstance(value, BaseException) else str(value)
