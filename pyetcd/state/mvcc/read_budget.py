"""The time limit that all reads of uncached values share in each event loop iteration.

A request that needs a value after the limit waits in one queue. Other requests never enter that queue.
Committed writes and lagging watchers still advance by one step in every iteration, and their reads count against the
limit. The limit does not apply to compactions and hash checks.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from typing import Any, Final

STEP_SECONDS: Final = 0.002
MAX_READS: Final = 256  # ends an iteration's reads even if the clock does not advance

Action = Callable[[], object]


def _stopped_clock() -> float:
    return 0.0


class ReadBudget:
    """Counts the time of backend reads. There is no limit until ``next_iteration`` is set.

    Attributes:
        now: The event loop's clock.
        next_iteration: A function that schedules an action for the next event loop iteration.
        is_spent: Whether further reads should wait for a later iteration.
        is_slow: Whether the latest read alone exceeded the limit.
        total_seconds: The duration of all reads so far.
    """

    def __init__(self) -> None:
        self.now: Callable[[], float] = _stopped_clock
        self.next_iteration: Callable[[Action], object] | None = None
        self.max_reads = MAX_READS
        self.is_spent = self.is_slow = False
        self.total_seconds = self._seconds = 0.0
        self._reads = 0
        self._queue: deque[Action] = deque()
        self._is_scheduled = self._can_wait = self._is_waiting = False

    def charge(self, began: float) -> None:
        """Count a read that began at the time ``began`` and has just ended."""
        seconds = self.now() - began
        self.total_seconds += seconds
        self.is_slow = seconds >= STEP_SECONDS
        if self.next_iteration is not None:
            self._seconds += seconds
            self._reads += 1
            self.is_spent = self.is_spent or self._seconds >= STEP_SECONDS or self._reads >= self.max_reads
            self._schedule()

    def advance(self, steps: Iterator[Any]) -> Any:
        """Run one step of a request. If the result is None, the caller must pass the next step to ``resume_later``."""
        self._can_wait, self._is_waiting = True, False
        try:
            return next(steps)
        finally:
            self._can_wait = False

    def must_wait(self) -> bool:
        """Return whether the current step must yield instead of reading. Only a step in ``advance`` ever must."""
        if self.is_spent and self._can_wait:
            self._is_waiting = True
            return True
        return False

    def resume_later(self, step: Action) -> None:
        assert self.next_iteration is not None
        if self._is_waiting:
            self.enqueue(step)
        else:
            self.next_iteration(step)

    def enqueue(self, read: Action) -> None:
        """Run ``read`` after the reads that already wait, in an iteration with time left."""
        self._queue.append(read)
        self._schedule()

    def _schedule(self) -> None:
        if not self._is_scheduled and self.next_iteration is not None:
            self._is_scheduled = True
            self.next_iteration(self._renew)

    def _renew(self) -> None:
        self._is_scheduled, self._seconds, self._reads = False, 0.0, 0
        self.is_spent = False
        deadline = self.now() + 2 * STEP_SECONDS  # Sending a value can take longer than reading it.
        try:
            while self._queue and not self.is_spent:
                self._queue.popleft()()
                if self.now() > deadline:
                    break
        finally:
            if self._queue:  # New requests must not overtake the queue.
                self.is_spent = True
                self._schedule()
