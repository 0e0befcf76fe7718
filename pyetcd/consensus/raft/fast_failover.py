"""Schedules early elections after the leader's process has exited."""

from __future__ import annotations

from typing import Final

# Ticks between candidates, so that two members never campaign at once even if their ticks are not aligned.
_APART: Final = 2


class EarlyElection:
    """Schedules this member's election after the leader's process has exited, without waiting for the election timeout.

    The voters take turns, which avoids a split vote. For example, the voters A, B and C start elections in the order A,
    B, C, A, B, C, until there is a leader or a new term. The repetition is needed because the first elections can fail.
    A member rejects vote requests for as long as the member believes that the old leader is alive. A busy pyetcd member
    notices the leader's exit late, and an upstream etcd member waits for a full election timeout.
    """

    __slots__ = ("_every", "_term", "_ticks")

    def __init__(self) -> None:
        self._every = self._term = self._ticks = 0

    def begin(self, before: int, voters: int, term: int) -> None:
        """Schedule an election without waiting for the election timeout, because the leader's process has exited.

        Each voter gets a different start time, which avoids a split vote. ``voters`` is the number of voters, and
        ``before`` is the number of voters that campaign before this member does. ``term`` is the exited leader's term.
        """
        self._ticks = 1 + _APART * before
        self._every = _APART * voters
        self._term = term

    def tick(self, term: int, leader: int) -> bool:
        """Advance the schedule by one tick, and return whether this member should start an election now.

        The schedule is canceled as soon as the cluster has a leader or the term has changed.
        """
        if leader or term != self._term:
            self._ticks = 0
        if not self._ticks:
            return False
        self._ticks -= 1
        if self._ticks:
            return False
        self._ticks = self._every
        return True
