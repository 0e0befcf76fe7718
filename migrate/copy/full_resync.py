"""Replace the pyetcd member's data with a new copy of the source cluster's data.

The member keeps serving its old data until the new copy is ready.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.remote_cluster.recent_errors import ErrorTracker
from pyetcd.remote_cluster.supervised_thread import SupervisedThread

from ..background_task_names import REPEATED_COPY
from ..errors import MigrateError

RETRY_INTERVAL_SECONDS = 10.0  # retry delay, which is long because a copy puts load on the source


class FullResync:
    """A background task that replaces the data of a running member with a new copy of the source cluster.

    The task calls two functions that are passed to the constructor. First, ``copy()`` copies the source cluster. Then
    ``restart()`` must make the process restart with the new data.
    """

    def __init__(self, copy: Callable[[], object], restart: Callable[[], object], errors: ErrorTracker) -> None:
        self.restart = restart
        self._copy = copy
        self._errors = errors
        self._work: SupervisedThread | None = None

    def begin(self, reason: MigrateError) -> None:
        """Start a new full copy of the source cluster's data, unless a copy is already in progress.

        ``reason`` is the error that made a new copy necessary. That error is added to the migration's recent errors.
        """
        self._errors.record("copying the source again", reason)
        if self._work is None or self._work.has_ended():
            work = REPEATED_COPY, self._copy_and_restart, self._errors
            self._work = SupervisedThread(*work, on_failure=lambda _: RETRY_INTERVAL_SECONDS)
            self._work.start()

    def _copy_and_restart(self) -> None:
        assert self._work is not None
        self._copy()
        self._work.stop()
        self.restart()
