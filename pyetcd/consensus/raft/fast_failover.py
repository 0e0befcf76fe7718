"""Schedules early elections after the leader's process has exited."""

from __future__ import annotations

from typing import Final

# Ticks between candidates, so that two members never campaign at once even if their ticks are not aligned.
_APART: Final = 2


class EarlyElection:
    """Schedules elections after the leader's process has exited, without waiting for the election timeout.

    To avoid a split vote, the voters start elections one after another, in the order A, B, C, A, B, C, and so on. The
    sequence ends when the cluster has a leader or a new term.

    The sequence repeats because the first elections can fail. A member rejects vote requests while it believes that the
    old leader is alive. A busy pyetcd member can be slow to notice the exit, and an upstream etcd member waits for a
    full election timeout.
    """

    __slots__ = ("_every", "_term", "_ticks")

    def __init__(self) -> None:
        self._every = self._term = self._ticks = 0

    def begin(self, position: int, voters: int, term: int) -> None:
        """Schedule this member's attempts to start an election after the leader's process has exited.

        The voters make their attempts one after another, in a fixed rotation.

        Args:
            position: The number of voters that come before this member in the rotation.
            voters: The number of voters in the rotation.
            term: The term of the leader that exited.
        """
        self._ticks = 1 + _APART * position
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
