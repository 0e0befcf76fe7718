"""Computes the revision bump for ``--bump-revision clock``.

The restored revision is the Unix time in microseconds. No cluster creates a million revisions per second, so the clock
stays ahead of every cluster that was restored in this way. The time replaces the revision instead of being added to it.
Repeated restores therefore stay below 2**53, the limit of exact integers in JavaScript and Prometheus, until 2255.
"""

from __future__ import annotations

from time import time_ns
from typing import Final, Literal

CLOCK: Final = "clock"
Bump = int | Literal["clock"]
MARGIN = 1_000_000_000


class ClockBehind(Exception):
    """The cluster has reached a revision that the clock has not. ``bump`` is a number to use instead."""

    def __init__(self, revision: int, highest: int, now: int) -> None:
        self.bump = highest - revision + MARGIN
        super().__init__(
            f"--bump-revision {CLOCK} would set the revision to {now}, but the cluster has already reached revision "
            f"{highest}. Check this machine's clock. If the clock is correct, pass '--bump-revision {self.bump}', and "
            f"add another {MARGIN} each time that you repeat the restore"
        )


def clock_bump(revision: int, highest: int) -> int:
    """Return the bump that raises ``revision`` to the current time.

    Raises ClockBehind unless that time is above ``highest``, the cluster's highest known revision.
    """
    now = time_ns() // 1000
    if now <= highest:
        raise ClockBehind(revision, highest, now)
    return now - revision
