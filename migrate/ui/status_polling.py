"""The data feed of the web UI. The data is collected twice a second, regardless of the number of viewers."""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable
from typing import Any

from pyetcd.remote_cluster.recent_errors import ErrorTracker, describe_error
from pyetcd.remote_cluster.supervised_thread import SupervisedThread

from ..background_task_names import WEB_UI_DATA

SECONDS = 0.5  # interval between updates
STOP_SECONDS = 2.0  # how long ``stop`` waits for an update in progress
MAX_POINTS = 600  # five minutes of points


class StatusFeed:
    """Publishes status updates to every browser tab that has the web UI open.

    Updates are not queued, so a slow tab skips some updates.

    The feed calls ``poll()`` periodically to get a dictionary with all data that the web UI shows. The key "point" must
    hold the latest sample for the UI's chart, as [Unix time, value, ...].
    """

    def __init__(self, poll: Callable[[], dict[str, Any]], errors: ErrorTracker) -> None:
        self._poll = poll
        self._points: deque[list[float | None]] = deque(maxlen=MAX_POINTS)
        self._updated = threading.Condition()
        self._number = 0
        self._view: dict[str, Any] = {}
        self._stopped = False
        work = WEB_UI_DATA, self._update, errors
        self._work = SupervisedThread(*work, interval=SECONDS, on_failure=self._publish_error)
        self._work.start()

    def next(self, seen: int) -> tuple[int, dict[str, Any]] | None:
        """Wait for an update whose sequence number is greater than ``seen``.

        Return the sequence number and the data of the newest update, or None if the feed has ended.
        """
        with self._updated:
            self._updated.wait_for(lambda: self._stopped or self._number > seen)
            return (self._number, self._view) if self._number > seen else None

    def points(self) -> list[list[float | None]]:
        """Return the data points from the last few minutes, for the charts in the web UI."""
        with self._updated:
            return list(self._points)

    def stop(self) -> None:
        """Publish one final update, and then stop."""
        self._work.stop()
        self._work.has_ended(STOP_SECONDS)
        self._work.run_once()
        with self._updated:
            self._stopped = True
            self._updated.notify_all()

    def _update(self) -> None:
        view = self._poll()
        with self._updated:
            self._points.append(view["point"])
        self._publish(view)

    def _publish_error(self, problem: Exception) -> float:
        self._publish({"at": time.time(), "problem": describe_error(problem)})
        return SECONDS

    def _publish(self, view: dict[str, Any]) -> None:
        with self._updated:
            self._view, self._number = view, self._number + 1
            self._updated.notify_all()
