"""Detect when the machine stalls, which invalidates results that depend on timing, such as lease expiry."""

from __future__ import annotations

import threading
import time

POLL_SECONDS = 0.1


class StallDetector:
    """A context manager that detects stalls of the machine by polling the clock on a thread.

    ``max_delay`` is the longest scheduling delay that the thread observed, in seconds.
    """

    def __enter__(self) -> StallDetector:
        self.max_delay = 0.0
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._watch, name="machine pause", daemon=True)
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopped.set()
        self._thread.join()

    def _watch(self) -> None:
        last = time.monotonic()
        while not self._stopped.wait(POLL_SECONDS):
            now = time.monotonic()
            self.max_delay = max(self.max_delay, now - last - POLL_SECONDS)
            last = now
