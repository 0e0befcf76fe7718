"""Checks the safety properties of Raft that do not depend on the state machine."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from pyetcd.consensus.raft import Entry


class RaftRules:
    """Checks that each term has at most one leader, and that each term and index identify only one entry.

    ``report`` is called for each violation.
    """

    def __init__(self, report: Callable[[str], object]) -> None:
        self.report = report
        self._leaders: dict[int, object] = {}  # by term
        self._entries: dict[tuple[int, int], Entry] = {}  # by term and index

    def wrote(self, entries: Iterable[Entry]) -> None:
        """Record and check entries that a member has written to its log."""
        for entry in entries:
            if self._entries.setdefault((entry.term, entry.index), entry).row() != entry.row():
                self.report(f"two different entries have term {entry.term} and index {entry.index}")

    def record_leader(self, name: str, term: int) -> None:
        """Record and check that a member is the leader in ``term``."""
        if (leader := self._leaders.setdefault(term, name)) != name:
            self.report(f"members {name} and {leader} are both leaders in term {term}")
