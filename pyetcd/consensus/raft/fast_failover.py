"""Schedules early elections after the leader's process has exited."""

from __future__ import annotations

from typing import Final

# Ticks between candidates, so that two members never campaign at once even if their ticks are not aligned.
_APART: Final = 2


class EarlyElection:
    """Decides when this member starts an election after the leader's process has exited.

    The voters campaign one at a time, and the sequence repeats. A repeat is needed because a busy member notices the
    leader's exit late and rejects vote requests until it does. An upstream etcd member rejects vote requests for a full
    election timeout.
    """

    __slots__ = ("_every", "_term", "_ticks")

    def __init__(self) -> None:
        self._every = self._term = self._ticks = 0

    def begin(self, before: int, voters: int, term: int) -> None:
        """Schedule this member's election, so that the voters start their elections one at a time.

        ``voters`` is the number of voters, and ``before`` is the number of voters that go before this member. ``term``
        is the old leader's term.
        """
        self._ticks = 1 + _APART * before
        self._every = _APART * voters
        self._term = term

    def tick(self, term: int, leader: int) -> bool:
        """Return whether to campaign now. The schedule ends when there is a leader or a later term."""
        if leader or term != self._term:
            self._ticks = 0
        if not self._ticks:
            return False
        self._ticks -= 1
        if self._ticks:
            return False
        self._ticks = self._every
        return True
