"""Tells what is old enough to be removed, also when the clock jumps ahead."""

from __future__ import annotations

from collections import deque


class Horizon:
    """The moment before which everything is older than ``keep`` milliseconds.

    A clock that jumps a year ahead would make the whole archive look old.  So a jump counts only when it has lasted for
    ``keep``; until then the time is that of a steady clock, which nobody sets.
    """

    def __init__(self, keep: int) -> None:
        self._keep = keep
        self._leads: deque[tuple[int, int]] = deque()
        """When, by the steady clock, the other one was how far ahead of it; the smallest lead first."""

    def at(self, present: int, steady: int) -> int:
        """Return the horizon for a reading of both clocks, in milliseconds."""
        lead, leads = present - steady, self._leads
        while leads and leads[-1][1] >= lead:
            leads.pop()
        leads.append((steady, lead))
        while leads[0][0] < steady - self._keep:
            leads.popleft()
        return steady + leads[0][1] - self._keep
