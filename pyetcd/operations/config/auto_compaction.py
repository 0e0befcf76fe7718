"""Decides when to run an automatic compaction, and to which revision.

This module reads no clock, so the caller passes in the current time. There are two modes
(docs/protocol/flags.md#automatic-compaction).

*Periodic* mode keeps the history of a configured retention period. The first compaction runs after a full retention
period. Later compactions run once per interval, which is the retention period or one hour, whichever is shorter. For
example, with a retention period of 10 hours, the store is compacted every hour to the revision that it had 10 hours
earlier. To know that revision, the schedule records the current revision ten times per interval.

*Revision* mode keeps a configured number of recent revisions. The schedule checks every five minutes whether there are
older revisions to compact.
"""

from __future__ import annotations

from collections import deque
from typing import Protocol

from pyetcd.go_compat.flag_values import duration_nanoseconds

Retention = int
"""Nanoseconds in periodic mode, or a number of revisions in revision mode. Zero or less disables compaction."""

_HOUR = 3600 * 10**9
_SAMPLES_PER_PERIOD = 10
_REVISION_INTERVAL = 300.0


def parse_retention(mode: str, text: str) -> Retention:
    """Parse the value of --auto-compaction-retention.

    A plain number such as ``"5"`` means five hours in periodic mode, and five revisions in revision mode. Any other
    value must be a duration such as ``"30m"``. As in etcd, revision mode converts a duration to nanoseconds and uses
    the result as the number of revisions.

    Raises ValueSyntaxError if the text is neither a non-negative integer below 2^63 nor a valid duration.
    """
    try:
        number = int(text) if text.isascii() and "_" not in text and text == text.strip() else -1
    except ValueError:
        number = -1
    if not 0 <= number < 1 << 63:
        return duration_nanoseconds(text)
    return number if mode == "revision" else number * _HOUR


class AutoCompactor(Protocol):
    """A schedule for automatic compactions.

    The caller calls ``tick`` at the time ``next_tick``. If ``tick`` returns a revision, the caller compacts to that
    revision and then calls ``done``.
    """

    next_tick: float

    def tick(self, now: float, revision: int) -> int | None:
        """Return the revision to compact to, or None. ``revision`` is the store's current revision."""

    def done(self, now: float, revision: int) -> None:
        """Record that the compaction succeeded, or that the revision had already been compacted."""


class PeriodicCompactor:
    """A schedule that compacts periodically and keeps the revisions of the last ``period`` nanoseconds.

    A failed compaction is retried at the next tick.
    """

    def __init__(self, period: Retention, now: float, revision: int) -> None:
        if period <= 0:
            raise ValueError(f"the retention period for periodic compaction must be positive, got {period}")
        interval = min(period, _HOUR)
        sampling = max(interval // _SAMPLES_PER_PERIOD, 1)
        self._sampling = sampling / 1e9
        self._samples: deque[int] = deque([revision], maxlen=period // sampling + 1)
        self._interval = interval / 1e9
        self._wait = period / 1e9  # a full period at first, and the interval afterward
        self._last_success = now
        self._last_revision = 0
        self.next_tick = now + self._sampling

    def tick(self, now: float, revision: int) -> int | None:
        if now < self.next_tick:
            return None
        self.next_tick = now + self._sampling
        oldest = self._samples[0]
        due = now - self._last_success >= self._wait and oldest != self._last_revision
        self._samples.append(revision)
        if not due:
            return None
        self._wait = self._interval
        return oldest

    def done(self, now: float, revision: int) -> None:
        self._last_revision = revision
        self._last_success = now


class RevisionCompactor:
    """Keeps the last ``retention`` revisions."""

    def __init__(self, retention: Retention, now: float) -> None:
        self._retention = retention
        self._previous = 0
        self.next_tick = now + _REVISION_INTERVAL

    def tick(self, now: float, revision: int) -> int | None:
        if now < self.next_tick:
            return None
        self.next_tick = now + _REVISION_INTERVAL
        target = revision - self._retention
        return None if target <= 0 or target == self._previous else target

    def done(self, now: float, revision: int) -> None:
        self._previous = revision


def auto_compactor(mode: str, retention: Retention, now: float, revision: int) -> AutoCompactor | None:
    """Return the compactor for the given auto-compaction mode and retention, or None if compaction is disabled."""
    if retention <= 0:
        return None
    if mode == "revision":
        return RevisionCompactor(retention, now)
    return PeriodicCompactor(retention, now, revision)
