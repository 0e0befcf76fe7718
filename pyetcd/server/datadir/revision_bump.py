"""Computes the revision bump for ``--bump-revision clock``.

The restored revision is the Unix time multiplied by 10,000, so the clock stays ahead of a cluster that averages fewer
revisions per second. The time replaces the revision instead of being added to it. Until 2286, repeated restores
therefore keep to 14 digits, beyond which Lua 5.1 and lua-cjson round a number when they format it.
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
    now = time_ns() // 100_000
    if now <= highest:
        raise ClockBehind(revision, highest, now)
    return now - revision
