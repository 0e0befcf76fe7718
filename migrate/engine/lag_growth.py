"""Decide whether replication is too slow to stay in lockstep."""

from __future__ import annotations

from collections import deque

from ..formatting import format_duration

SMALL_LAG = 2000
SAMPLE_SECONDS = 10.0
NEARLY_FULL = 0.9
SHORT_BURST_SECONDS, LONG_BURST_SECONDS = 30.0, 900.0


class LagGrowth:
    """Measures for how long a large lag has grown. Lockstep ends when that time reaches ``limit`` seconds."""

    def __init__(self, limit: float, now: float) -> None:
        self._limit = limit
        self._sampled_at = now
        self._seconds = 0.0
        # With a long limit, the lag is compared with an older sample, so that a brief dip does not restart the count.
        self._lags = deque([0], maxlen=max(round(limit / SAMPLE_SECONDS / 15), 1))

    def is_due(self, now: float) -> bool:
        return now >= self._sampled_at + SAMPLE_SECONDS

    def sample(self, now: float, lag: int, backlog_usage: float) -> str:
        """Record the lag, and return the reason to leave lockstep, if there is one."""
        is_rising = lag > self._lags[-1] > 0
        # Samples are counted, so that the time of a suspended process does not count.
        self._seconds = self._seconds + SAMPLE_SECONDS if lag > max(self._lags[0], SMALL_LAG) else 0.0
        self._sampled_at = now
        self._lags.append(lag)
        cause = "the write rate is too high to repeat each transaction separately"
        if is_rising and backlog_usage >= NEARLY_FULL:
            return f"{cause}, and the backlog is {backlog_usage:.0%} full"
        if is_rising and self._seconds >= self._limit:
            return f"{cause}, and the lag has grown for {format_duration(self._seconds)}"
        return ""

    def warning(self, lag: int) -> str:
        if lag <= SMALL_LAG or not self._seconds:
            return ""
        return (
            f"the lag has grown to {lag:,} revisions. Lockstep ends if it keeps growing for another "
            f"{format_duration(max(self._limit - self._seconds, SAMPLE_SECONDS))}, or if the backlog fills up. Reduce "
            "the write rate"
        )
