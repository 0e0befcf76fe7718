"""The revisions that a server has skipped during one case."""

from __future__ import annotations

from bisect import bisect_right
from dataclasses import dataclass, field


@dataclass
class RevisionGaps:
    """Converts between consecutive revisions and revisions with gaps.

    >>> gaps = RevisionGaps()
    >>> gaps.add(before=3, size=2)
    >>> [gaps.spread(each) for each in (2, 3, 4)], [gaps.close(each) for each in (2, 3, 4, 5)]
    ([2, 5, 6], [2, 2, 2, 3])
    """

    _ends: list[tuple[int, int]] = field(default_factory=lambda: [(0, 0)])  # the revision after each gap, in both forms

    def __bool__(self) -> bool:
        return len(self._ends) > 1

    def add(self, before: int, size: int) -> None:
        """Add a gap, which must not precede an earlier one."""
        self._ends.append((before, self.spread(before) + size))

    def spread(self, revision: int) -> int:
        consecutive, actual = self._ends[max(1, bisect_right(self._ends, revision, key=lambda end: end[0])) - 1]
        return revision + actual - consecutive

    def close(self, revision: int) -> int:
        """Return the consecutive revision. In a gap, the store has the state of the revision before the gap."""
        at = max(1, bisect_right(self._ends, revision, key=lambda end: end[1]))
        consecutive, actual = self._ends[at - 1]
        closed = revision + consecutive - actual
        return min(closed, self._ends[at][0] - 1) if at < len(self._ends) else closed
