"""Compute the retention cutoff in a way that tolerates forward jumps of the system clock."""

from __future__ import annotations

from collections import deque


class RetentionCutoff:
    """Computes the retention cutoff, which is the current time minus ``retention`` milliseconds.

    Data from before the cutoff may be deleted. A forward jump of the system clock could therefore expire the entire
    archive. To prevent this, the cutoff ignores a jump until the clock has stayed ahead for a full retention period.
    """

    def __init__(self, retention: int) -> None:
        self._retention = retention
        self._offsets: deque[tuple[int, int]] = deque()
        """Pairs of a monotonic time and the system clock's offset from it, with the smallest offset first."""

    def at(self, current_time: int, monotonic: int) -> int:
        """Return the time before which archived data may be deleted.

        The arguments are the current readings of the system clock and the monotonic clock. All times are in
        milliseconds.
        """
        offset, offsets = current_time - monotonic, self._offsets
        while offsets and offsets[-1][1] >= offset:
            offsets.pop()
        offsets.append((monotonic, offset))
        while offsets[0][0] < monotonic - self._retention:
            offsets.popleft()
        return monotonic + offsets[0][1] - self._retention
