"""Baseline files, which list the differences that ``conformance run`` and ``compat replay`` accept."""

from __future__ import annotations

import argparse
import json
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NamedTuple

ANY = "*"
SHOWN_ENTRIES = 10


class Entry(NamedTuple):
    """One difference. ``where`` is a step of a case or an RPC, and ``actual`` is the server's value or ``*``."""

    where: str
    field: str
    actual: str = ANY


class Baseline:
    """A set of accepted differences, which also remembers every difference that it was asked about."""

    def __init__(self, entries: Iterable[Entry] = ()) -> None:
        self.entries = set(entries)
        self.accepted_count = 0
        self._seen: set[Entry] = set()

    def accepts(self, entry: Entry) -> bool:
        if (general := entry._replace(actual=ANY)) in self.entries:
            entry = general
        self._seen.add(entry)
        self.accepted_count += entry in self.entries
        return entry in self.entries

    @property
    def accepted(self) -> list[Entry]:
        """The entries that have matched a difference."""
        return sorted(self.entries & self._seen)

    def fixed(self, was_tested: Callable[[str], bool]) -> list[Entry]:
        """Return the entries whose step or RPC was tested and whose field no longer differs."""
        differing = {entry[:2] for entry in self._seen}
        return sorted(entry for entry in self.entries if entry[:2] not in differing and was_tested(entry.where))

    def updated_text(self, was_tested: Callable[[str], bool]) -> str:
        """Return a baseline file with the differences of this run and the entries that the run did not test."""
        entries = self._seen | {entry for entry in self.entries if not was_tested(entry.where)}
        return "".join(json.dumps(entry._asdict()) + "\n" for entry in sorted(entries))


def describe_accepted(entries: list[Entry]) -> list[str]:
    lines = [f"Accepted: {each.field} differs in {each.where}" for each in entries[:SHOWN_ENTRIES]]
    hidden = len(entries) - len(lines)
    return lines + [f"Accepted: {hidden} more, which the HTML and JSON reports list"] * (hidden > 0)


def describe_fixed(entry: Entry) -> str:
    return f"Fixed: {entry.field} no longer differs in {entry.where}. Remove the entry from the baseline."


def read_baseline(path: str | Path) -> list[Entry]:
    """Read a baseline file. Raises argparse.ArgumentTypeError if the file is unreadable or invalid."""
    try:
        lines = Path(path).read_text(encoding="utf-8-sig", errors="replace").splitlines()
    except OSError as error:
        raise argparse.ArgumentTypeError(
            f"cannot read {path}: {error.strerror}. Create a baseline with --write-baseline"
        ) from None
    entries = []
    for number, line in enumerate(map(str.strip, lines), 1):
        try:
            if line and not line.startswith("#"):
                entries.append(Entry(*map(str, Entry(**json.loads(line)))))
        except (ValueError, TypeError):
            raise argparse.ArgumentTypeError(
                f'invalid entry in {path}, line {number}: expected a JSON object with "where", "field" and "actual"'
            ) from None
    return entries


def add_baseline_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--baseline",
        type=read_baseline,
        default=(),
        metavar="FILE",
        help="Accept the differences in FILE (default: none). A new difference fails, and a fixed one is reported.",
    )
    parser.add_argument(
        "--write-baseline", metavar="FILE", help="Write all differences that were found to FILE, for --baseline."
    )
