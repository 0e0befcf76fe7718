"""Parse the version that a member reports."""

from __future__ import annotations


def parse_version(text: str) -> tuple[int, int, int] | None:
    """Parse a version such as ``3.7.1``. Return None if ``text`` is not an etcd version."""
    parts = text.split("-")[0].split(".")
    if len(parts) != 3 or not all(part.isdecimal() for part in parts):
        return None
    return int(parts[0]), int(parts[1]), int(parts[2])
