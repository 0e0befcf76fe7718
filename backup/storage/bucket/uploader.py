"""Upload the files from the spool (the local upload queue) to the bucket, and keep renewing the bucket lock."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from pyetcd.remote_cluster.recent_errors import ErrorTracker
from pyetcd.remote_cluster.supervised_thread import SupervisedThread

from ...errors import ArchiveInUse
from ..spool import Spool
from .lock import BucketLock

INTERVAL_SECONDS = 0.5
SHUTDOWN_SECONDS = 10.0
"""The time allowed for final uploads at shutdown. Any remaining files are uploaded after the next start."""


class Uploader:
    """Uploads snapshots and change files on separate threads, so that a large snapshot does not delay the change files.

    The function ``on_lock_lost`` is called if this process loses its lock on the bucket.
    """

    def __init__(
        self, spool: Spool, lock: BucketLock, errors: ErrorTracker, on_lock_lost: Callable[[], object]
    ) -> None:
        self._spool = spool
        self._lock = lock
        self._on_lock_lost = on_lock_lost
        self._lost: ArchiveInUse | None = None
        self._deadline = 0.0
        self._work = [
            SupervisedThread("uploading change files", self._upload_changes, errors, on_failure=self._handle_failure),
            SupervisedThread(
                "uploading snapshots",
                spool.upload_snapshots,
                errors,
                interval=INTERVAL_SECONDS,
                on_failure=self._handle_failure,
            ),
        ]

    @contextmanager
    def running(self) -> Iterator[None]:
        """Upload files in the background during the ``with`` block.

        Raises ArchiveInUse on exit if the lock was lost.
        """
        for each in self._work:
            each.start()
        try:
            yield
            self.finish()
        finally:
            for each in self._work:
                each.stop()

    def finish(self) -> bool:
        """Wait up to SHUTDOWN_SECONDS for the remaining uploads, and return whether all files were uploaded.

        Raises ArchiveInUse if this process has lost the bucket lock.
        """
        self._deadline = self._deadline or time.monotonic() + SHUTDOWN_SECONDS
        while not (self._spool.is_uploaded or self._lost) and time.monotonic() < self._deadline:
            time.sleep(0.02)
        if self._lost:
            raise self._lost
        return self._spool.is_uploaded

    def _upload_changes(self) -> None:
        self._lock.renew_if_due()
        self._spool.has_new_data.clear()
        self._spool.upload_changes()
        self._spool.has_new_data.wait(INTERVAL_SECONDS)

    def _handle_failure(self, problem: Exception) -> float:
        if isinstance(problem, ArchiveInUse):
            self._lost = problem
            self._on_lock_lost()
        return INTERVAL_SECONDS
