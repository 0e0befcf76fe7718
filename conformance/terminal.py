"""Format plain text for the user, and print it on standard error."""

from __future__ import annotations

from functools import cache

from pyetcd.command_line.console import ForegroundConsole
from pyetcd.command_line.plurals import pluralize as pluralize
from rich.console import Console


@cache
def terminal() -> Console:
    """Return the shared console, which prints text literally, without markup, highlighting or emoji codes.

    All output must use this console, because lines from another console would be mixed with the progress bar.
    """
    return ForegroundConsole(stderr=True, highlight=False, markup=False, emoji=False, soft_wrap=True)
