"""Counts in messages."""


def pluralize(number: int, noun: str) -> str:
    """Return a count with its noun, such as ``1 key`` or ``3,000 keys``."""
    return f"{number:,} {noun}{'' if number == 1 else 's'}"
