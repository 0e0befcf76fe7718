"""A priority queue (heap) of the times at which to check whether each lease has expired.

Lease renewals do not update the heap, because renewals are very frequent and must be as cheap as possible. An update
would add 0.6 µs to each renewal, as measured by `make micro`. A heap entry may therefore be earlier than the lease's
deadline. When an entry is due, the lessor (the component that tracks leases) checks the lease's current deadline. If
the lease has been renewed in the meantime, the lessor reschedules the entry.
"""

from __future__ import annotations

from heapq import heappop, heappush


class DueQueue:
    """A queue of IDs, ordered by the time in seconds at which each ID is due for a check.

    Each ID has at most one due time.
    """

    __slots__ = ("_due", "_heap")

    def __init__(self) -> None:
        self._heap: list[tuple[float, int]] = []
        self._due: dict[int, float] = {}

    def schedule(self, id: int, due: float) -> None:
        """Set the time at which ``id`` is next due for a check, replacing any previously set time."""
        self._due[id] = due
        heappush(self._heap, (due, id))
        if len(self._heap) > 64 + 2 * len(self._due):
            self._compact()

    def discard(self, id: int) -> None:
        self._due.pop(id, None)

    def clear(self) -> None:
        self._heap.clear()
        self._due.clear()

    def pop_due(self, now: float) -> int | None:
        """Remove and return the lease ID with the earliest due time, or return None if no lease is due by ``now``."""
        heap, live = self._heap, self._due
        while heap and heap[0][0] <= now:
            due, id = heappop(heap)
            # The heap still has the old entries of IDs that were rescheduled or removed. Skip those entries.
            if live.get(id) == due:
                del live[id]
                return id
        return None

    def __len__(self) -> int:
        return len(self._due)

    def _compact(self) -> None:
        """Drop outdated heap entries, so that the size of the heap stays proportional to the number of IDs."""
        self._heap = sorted((due, id) for id, due in self._due.items())

    def check(self) -> None:
        entries = set(self._heap)
        assert all((due, id) in entries for id, due in self._due.items())
        assert all(self._heap[(i - 1) // 2] <= self._heap[i] for i in range(1, len(self._heap)))
