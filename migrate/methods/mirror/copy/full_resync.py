"""Replace the pyetcd member's data with a new copy of the source cluster's data.

The member keeps serving its old data until the new copy is ready.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from pyetcd.remote_cluster.progress_meter import Progress
from pyetcd.remote_cluster.recent_errors import ErrorTracker
from pyetcd.remote_cluster.snapshot import MAX_DOWNLOADS, MAX_RETRY_SECONDS, DownloadBackoff
from pyetcd.remote_cluster.supervised_thread import SupervisedThread

from ....background_task_names import REPEATED_COPY
from ....errors import MigrateError, copies_overtaken
from ....state.state_file import StateFile

RETRY_INTERVAL_SECONDS = 10.0  # retry delay, which is long because a copy puts load on the source


class FullResync:
    """A background task that replaces the data of a running member with a new copy of the source cluster.

    The task calls two functions that are passed to the constructor. First, ``copy()`` copies the source cluster. Then
    ``restart()`` must make the process restart with the new data.

    Attributes:
        failure: The last error, once MAX_DOWNLOADS copies in a row have been useless. A one-time copy then gives up.
    """

    def __init__(
        self,
        copy: Callable[[], object],
        restart: Callable[[], object],
        errors: ErrorTracker,
        state_file: StateFile,
        progress: Progress,
    ) -> None:
        self.failure: Exception | None = None
        self._state_file = state_file
        self._failed_attempts = 0
        self._backoff = DownloadBackoff(progress, RETRY_INTERVAL_SECONDS)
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
            self._work = SupervisedThread(*work, on_failure=self._retry_delay)
            self._work.start()

    def reset_count(self) -> None:
        """Forget the earlier copies. The state file counts them, because the process restarts after each copy."""
        if self._state_file.get("recopies"):
            with suppress(OSError):
                self._state_file.save(recopies=None)

    def _retry_delay(self, problem: Exception) -> float:
        if problem is self.failure:
            return MAX_RETRY_SECONDS
        self._failed_attempts += 1
        if self._failed_attempts >= MAX_DOWNLOADS:
            self.failure = problem
        return self._backoff(problem)

    def _copy_and_restart(self) -> None:
        assert self._work is not None
        copies = self._state_file.get("recopies", 0) + 1
        if copies >= MAX_DOWNLOADS and self.failure is None:
            self.failure = copies_overtaken(copies)
            self.reset_count()  # A user who has fixed the cause can restart the command without waiting.
            raise self.failure
        self._copy()
        self._state_file.save(recopies=copies)
        self._work.stop()
        self.restart()
