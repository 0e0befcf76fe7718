"""When a member stands for election in the place of a leader whose process has ended."""

from __future__ import annotations

from typing import Final

_APART: Final = 2  # ticks, so that two members never stand in the same moment, whenever their ticks come


class EarlyElection:
    """Tells a member whose turn it is.

    One stands after the other, and again when all have: a busy member hears late of the end, and refuses its vote until
    then; an official one does for an election timeout.
    """

    __slots__ = ("_every", "_term", "_ticks")

    def __init__(self) -> None:
        self._every = self._term = self._ticks = 0

    def begin(self, before: int, voters: int, term: int) -> None:
        """Wait for the turn behind ``before`` of the ``voters``; the leader was that of ``term``."""
        self._ticks = 1 + _APART * before
        self._every = _APART * voters
        self._term = term

    def tick(self, term: int, leader: int) -> bool:
        """Tell whether to stand for election now; the turn ends with a leader, or with a vote in a later term."""
        if leader or term != self._term:
            self._ticks = 0
        if not self._ticks:
            return False
        self._ticks -= 1
        if self._ticks:
            return False
        self._ticks = self._every
        return True
