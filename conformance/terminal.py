"""Print plain text for the user on standard error."""

from __future__ import annotations

from rich.console import Console


def terminal() -> Console:
    """Return a console that prints server responses literally, without markup, highlighting or emoji codes."""
    return Console(stderr=True, highlight=False, markup=False, emoji=False, soft_wrap=True)
