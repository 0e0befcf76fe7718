"""Measure the replication lag in revisions and in seconds, including while the source is idle."""

from __future__ import annotations

import time
from collections import deque
from threading import Lock

RESEND_SECONDS = 2.0  # the source ignores a progress request while a watcher lags


class Lag:
    """Tracks how far the mirror is behind the source, in revisions and in seconds.

    The mirror periodically asks for the source's current revision with a watch progress request. Suppose that a request
    sent 3 seconds ago returned revision 100, and a later request returned revision 120. A mirror at revision 110 is
    then 3 seconds behind, because 100 is the latest reported revision that the mirror has reached.
    """

    def __init__(self, mirrored: int) -> None:
        self._lock = Lock()
        self.mirrored = self.source = mirrored
        self.transactions = 0  # number of replicated transactions
        self.written_at = time.monotonic()  # when the last put arrived from kine, or when replication started
        self._requested_at: float | None = None
        self._repeated = 0.0
        self._responses: deque[tuple[float, int]] = deque(maxlen=256)  # (request time, source revision)
        self._current_at = time.monotonic()

    def ask(self) -> bool:
        """Return whether to send a progress request now. Only one request is outstanding at a time."""
        with self._lock:
            now = time.monotonic()
            if self._requested_at is None:
                self._requested_at = now
            elif now - self._repeated < RESEND_SECONDS:
                return False
            self._repeated = now
            return True

    def seen(self, revision: int) -> None:
        """Record that the source has reached this revision."""
        with self._lock:
            self.source = max(self.source, revision)

    def answered(self, revision: int) -> None:
        """Record that the source responded to a watch progress request with ``revision``.

        ``revision`` covers every write that the source had accepted when the request was sent.
        """
        with self._lock:
            self.source = max(self.source, revision)
            if self._requested_at is not None:
                self._responses.append((self._requested_at, revision))
                self._requested_at = None
            self._settle()

    def reached(self, revision: int, transactions: int = 0) -> None:
        """Record that the mirror has ``revision`` on disk. ``transactions`` counts the newly applied transactions."""
        with self._lock:
            self.mirrored = max(self.mirrored, revision)
            self.source = max(self.source, revision)
            self.transactions += transactions
            self._settle()

    def _settle(self) -> None:
        while self._responses and self._responses[0][1] <= self.mirrored:
            self._current_at = max(self._current_at, self._responses.popleft()[0])

    @property
    def revisions(self) -> int:
        with self._lock:
            return self.source - self.mirrored

    @property
    def seconds(self) -> float:
        with self._lock:
            return time.monotonic() - self._current_at
