"""Format plain text for the user, and print it on standard error."""

from __future__ import annotations

from rich.console import Console


def terminal() -> Console:
    """Return a console that prints server responses literally, without markup, highlighting or emoji codes."""
    return Console(stderr=True, highlight=False, markup=False, emoji=False, soft_wrap=True)


def pluralize(number: int, noun: str) -> str:
    """Return a count with its noun, such as ``1 key`` or ``3 keys``."""
    return f"{number} {noun}{'' if number == 1 else 's'}"
