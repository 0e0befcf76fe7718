"""Track the progress of an operation, estimate its remaining time, and limit its rate."""

from __future__ import annotations

import time
from collections.abc import Callable
from threading import Lock
from typing import Any


class Progress:
    """Tracks the progress of a data transfer, and limits the transfer rate.

    ``max_rate`` is in bytes or keys per second, or 0 for no limit.
    """

    def __init__(self, max_rate: float = 0.0) -> None:
        self.max_rate = max_rate
        self.cumulative = 0  # total across all phases
        self.interrupt: Callable[[], object] = lambda: None  # can raise an exception to end the transfer
        self._lock = Lock()
        self.begin_phase("")

    def begin_phase(self, phase: str) -> None:
        """Reset the progress to zero for a new phase of the operation."""
        with self._lock:
            self.phase = phase
            self.done = self.total = 0
            self.started = time.monotonic()

    def add(self, count: int, left_before: int) -> None:
        """Record a completed batch of work, and sleep if the rate exceeds ``self.max_rate``.

        Args:
            count: The number of units (bytes or keys) in the batch.
            left_before: The number of units that remained before the batch. If this number shows that the estimate in
                ``self.total`` is too low, the method increases the estimate.
        """
        with self._lock:
            self.done += count
            self.cumulative += count
            self.total = max(self.total, self.done - count + left_before)
            ahead = self.done / self.max_rate - (time.monotonic() - self.started) if self.max_rate else 0.0
        self.interrupt()
        if ahead > 0:
            time.sleep(ahead)

    def as_dict(self) -> dict[str, Any]:
        """Return the progress of the current phase for JSON output.

        ``eta_seconds`` is omitted until it can be estimated.
        """
        with self._lock:
            elapsed = time.monotonic() - self.started
            rate = self.done / elapsed if elapsed > 0 else 0.0
            result: dict[str, Any] = {"what": self.phase, "done": self.done, "total": self.total, "rate": round(rate)}
            result["seconds"] = round(elapsed, 1)
            if rate and self.total:
                result["eta_seconds"] = round((self.total - self.done) / rate, 1)
            return result
