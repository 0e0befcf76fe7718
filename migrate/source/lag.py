"""Measure the replication lag in revisions and in seconds, even while the source cluster is idle."""

from __future__ import annotations

import time
from collections import deque
from statistics import median_low
from threading import Lock

RESEND_SECONDS = 2.0  # the source ignores a progress request while a watcher lags
TREND_SECONDS = 10
STEADY_REVISIONS = 50  # A smaller change of the lag is noise.


class LagTracker:
    """Tracks how far this member lags behind the source cluster, in revisions and in seconds.

    The member periodically sends a watch progress request to learn the source cluster's current revision. Suppose that
    a request sent 3 seconds ago returned revision 100, and a later request returned revision 120. A member at revision
    110 is then 3 seconds behind, because 100 is the latest reported revision that the member has reached.
    """

    def __init__(self, mirror_revision: int) -> None:
        self._lock = Lock()
        self.mirror_revision = self.source_revision = mirror_revision
        self.transactions = 0  # number of replicated transactions
        self.written_at = time.monotonic()  # when the last client write arrived from kine, or when replication started
        self.stuck_watches = 0  # how many watches in a row have ended before a waiting event arrived
        self._lags: deque[tuple[float, int]] = deque(maxlen=TREND_SECONDS)  # (time, lag), about one a second
        self._requested_at: float | None = None
        self._repeated = 0.0
        self._responses: deque[tuple[float, int]] = deque(maxlen=256)  # (request time, source revision)
        self._synced_at = time.monotonic()

    def should_request_progress(self) -> bool:
        """Return whether the caller should send a watch progress request to the source now.

        The result is True if no request is waiting for a response, or if the last request was sent at least
        RESEND_SECONDS ago. When the result is True, the tracker records the request as sent.
        """
        with self._lock:
            now = time.monotonic()
            if self._requested_at is None:
                self._requested_at = now
            elif now - self._repeated < RESEND_SECONDS:
                return False
            self._repeated = now
            return True

    def record_source_revision(self, revision: int) -> None:
        """Record that the source cluster has reached ``revision``."""
        with self._lock:
            self.source_revision = max(self.source_revision, revision)
            self._sample()

    def record_progress_response(self, revision: int) -> None:
        """Record the revision that the source cluster returned for a watch progress request.

        Every write that the cluster accepted before the request was sent has a revision of ``revision`` or lower.
        """
        with self._lock:
            self.source_revision = max(self.source_revision, revision)
            if self._requested_at is not None:
                self._responses.append((self._requested_at, revision))
                self._requested_at = None
            self._update_synced_at()

    def record_applied(self, revision: int, transactions: int = 0) -> None:
        """Record that replication has reached ``revision``, and that the replicated data is on disk.

        ``transactions`` is the number of newly applied transactions.
        """
        with self._lock:
            self.mirror_revision = max(self.mirror_revision, revision)
            self.source_revision = max(self.source_revision, revision)
            self.transactions += transactions
            self._update_synced_at()

    def _sample(self) -> None:
        now = time.monotonic()
        if self.mirror_revision and (not self._lags or now >= self._lags[-1][0] + 1):
            self._lags.append((now, self.source_revision - self.mirror_revision))

    @property
    def trend(self) -> str | None:
        """Whether the lag is "shrinking", "steady" or "growing", or None if there is no lag."""
        with self._lock:
            self._sample()
            lag, earlier = self.source_revision - self.mirror_revision, [each for _, each in self._lags]
        if not (lag and earlier):
            return None
        change = lag - median_low(earlier)
        return "steady" if abs(change) <= STEADY_REVISIONS else "growing" if change > 0 else "shrinking"

    def _update_synced_at(self) -> None:
        self._sample()
        while self._responses and self._responses[0][1] <= self.mirror_revision:
            self._synced_at = max(self._synced_at, self._responses.popleft()[0])

    @property
    def revisions(self) -> int:
        with self._lock:
            return self.source_revision - self.mirror_revision

    @property
    def seconds(self) -> float:
        with self._lock:
            return time.monotonic() - self._synced_at
