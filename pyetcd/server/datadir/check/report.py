"""Data classes for the results of a data directory check."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

MAX_PROBLEMS = 20  # for each part; further problems are only counted

Progress = Callable[[str, int], object]
"""A callback that receives the kind of item that is being checked and the number of items checked so far."""


@dataclass(slots=True)
class Part:
    """The result of checking one part of a data directory, such as the WAL.

    The result consists of a summary of what the part contains and a list of the problems that were found.
    """

    name: str
    detail: str = ""
    problems: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)  # informational, not problems
    more: int = 0  # problems beyond MAX_PROBLEMS

    def add_problem(self, text: str) -> None:
        """Record a problem."""
        if len(self.problems) < MAX_PROBLEMS:
            self.problems.append(text)
        else:
            self.more += 1

    @property
    def passed(self) -> bool:
        return not self.problems


@dataclass(slots=True)
class Report:
    """The results of checking one directory. ``kind`` is "pyetcd" or "official etcd"."""

    directory: str
    kind: str
    parts: list[Part] = field(default_factory=list)

    def add_part(self, name: str) -> Part:
        """Add a section for one checked part of the data directory, and return the section."""
        self.parts.append(Part(name))
        return self.parts[-1]

    @property
    def consistent(self) -> bool:
        return all(part.passed for part in self.parts)


def format_key(key: bytes) -> str:
    """Format a key for display: quoted if it is printable ASCII, and in hexadecimal otherwise."""
    return repr(key.decode()) if key.isascii() and key.decode().isprintable() else key.hex()
