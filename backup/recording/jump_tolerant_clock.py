"""The clock that timestamps archived changes. It ignores a jump of the system clock unless the jump persists."""

from __future__ import annotations

from collections.abc import Callable
from threading import Lock

from .. import time_format

TOLERANCE_MILLISECONDS = 2000
"""Corrections of the system clock up to this size are followed immediately."""
FORWARD_HOLD_MILLISECONDS, BACKWARD_HOLD_MILLISECONDS = 60_000, 5000
"""How long a forward and a backward jump must persist. A backward jump is accepted sooner, to avoid future times."""


class RecordingClock:
    """A clock that ignores jumps of the system clock. Call the object to get the Unix time in milliseconds.

    If the system clock jumps by more than TOLERANCE_MILLISECONDS, this clock keeps advancing at the normal rate from
    the time before the jump. The callback ``on_jump`` receives the size of the jump in milliseconds.

    Only ``reset`` can make the reported time decrease.
    """

    def __init__(self, on_jump: Callable[[int], object]) -> None:
        self._on_jump = on_jump
        self._lock = Lock()
        self.reset()

    def reset(self) -> None:
        """Set this clock to the system time, even if that moves this clock backward."""
        with self._lock:
            self._monotonic, self._time = time_format.monotonic_now(), time_format.now()
            self._latest = self._time
            self._jump_is_lasting_at: int | None = None

    def continue_from(self, timestamp: int) -> bool:
        """Keep this clock from reporting any time before ``timestamp``, and return True.

        If ``timestamp`` is more than TOLERANCE_MILLISECONDS in the future, change nothing and return False.
        """
        if timestamp > self() + TOLERANCE_MILLISECONDS:
            return False
        with self._lock:
            self._latest = max(self._latest, timestamp)
        return True

    def __call__(self) -> int:
        with self._lock:
            monotonic, system = time_format.monotonic_now(), time_format.now()
            expected = self._time + max(0, monotonic - self._monotonic)
            self._monotonic, jump = monotonic, system - expected
            if abs(jump) <= TOLERANCE_MILLISECONDS:
                self._time, self._jump_is_lasting_at = system, None
            else:
                self._time = expected
                if self._jump_is_lasting_at is None:
                    hold = FORWARD_HOLD_MILLISECONDS if jump > 0 else BACKWARD_HOLD_MILLISECONDS
                    self._jump_is_lasting_at = expected + hold
                    self._on_jump(jump)
            self._latest = max(self._latest, self._time)
            return self._latest

    @property
    def was_changed(self) -> bool:
        """Whether a jump of the system clock has persisted long enough to be treated as a permanent change."""
        current_time, lasting_at = self(), self._jump_is_lasting_at
        return lasting_at is not None and current_time >= lasting_at
