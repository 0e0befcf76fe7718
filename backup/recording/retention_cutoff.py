"""Compute the retention cutoff in a way that tolerates forward jumps of the system clock."""

from __future__ import annotations

from collections import deque


class Horizon:
    """The retention cutoff, before which all data is older than ``keep`` milliseconds.

    If the system clock jumped a year ahead, the entire archive would look expired. A jump therefore takes effect only
    after it has lasted for ``keep``. Until then, the cutoff follows the monotonic clock.
    """

    def __init__(self, keep: int) -> None:
        self._keep = keep
        self._leads: deque[tuple[int, int]] = deque()
        """Pairs of a monotonic time and the system clock's offset from it, with the smallest offset first."""

    def at(self, present: int, steady: int) -> int:
        """Return the cutoff for a reading of the system clock and the monotonic clock, in milliseconds."""
        lead, leads = present - steady, self._leads
        while leads and leads[-1][1] >= lead:
            leads.pop()
        leads.append((steady, lead))
        while leads[0][0] < steady - self._keep:
            leads.popleft()
        return steady + leads[0][1] - self._keep
