"""A lock that allows only one cutover or rollback at a time.

Neither operation can start while the process is shutting down.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from threading import Event, Lock, RLock, Thread

from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.recent_errors import ErrorTracker
from pyetcd.remote_cluster.supervised_thread import run_or_retry_later

from ..background_task_names import FINISH_OPERATION, LONG_LEASES
from ..errors import MigrateError

SHUTDOWN_TIMEOUT_SECONDS = 2.0
FOREGROUND_SECONDS = 0.1


class OperationLock:
    """A lock that allows only one cutover or rollback at a time.

    A cutover or rollback runs its last step through the ``run_final_step`` method, which retries a failed step in the
    background. No new cutover or rollback can start until that step succeeds.

    Attributes:
        mutex: The underlying lock. Hold ``mutex`` to keep any other task from overlapping with a cutover or rollback.
        shutdown: An event that is set when the process is shutting down.
    """

    def __init__(self, errors: ErrorTracker) -> None:
        self.mutex = RLock()
        self.shutdown = Event()
        self._in_progress = Lock()  # separate from ``mutex``, so that shutdown does not wait for periodic tasks
        self._errors = errors
        self._background: Thread | None = None

    @contextmanager
    def operation(self) -> Iterator[None]:
        """Hold the lock during a ``with`` block that runs a cutover or rollback.

        Raises MigrateError if the previous operation has not finished, or if the process is shutting down.
        """
        self.wait_for_background()
        with self._in_progress, self.mutex:
            self.raise_if_shutting_down()
            if why := self._errors.stall_reason(FINISH_OPERATION):
                raise MigrateError(
                    f"the previous cutover or rollback has not finished: {why}. The unfinished step is retried "
                    "automatically; try again later"
                )
            yield

    def raise_if_shutting_down(self) -> None:
        """Raise MigrateError if the process is shutting down.

        A cutover or rollback calls this method at each point at which the operation can still be undone.
        """
        if self.shutdown.is_set():
            raise MigrateError("the migration process is shutting down")

    def shorten_timeout(self, cluster: ClusterClient) -> None:
        """Shorten the timeout for requests to ``cluster`` if the process is shutting down."""
        if self.shutdown.is_set():
            cluster.retry_timeout = min(cluster.retry_timeout, SHUTDOWN_TIMEOUT_SECONDS)

    def shut_down(self, cluster: ClusterClient, seconds: float) -> bool:
        """Prepare for shutdown: abort the running cutover or rollback, if any, and reject new ones.

        Wait up to ``seconds`` for the running operation to end. Return False if it is still running, and True
        otherwise.

        ``cluster`` is the client that the operation uses. The method shortens the client's request timeout, so that the
        operation ends sooner.
        """
        self.shutdown.set()
        self.shorten_timeout(cluster)
        if not self._in_progress.acquire(timeout=seconds):
            return False
        self._in_progress.release()
        self.wait_for_background(SHUTDOWN_TIMEOUT_SECONDS)
        return True

    def run_final_step(self, action: Callable[[], object]) -> None:
        """Run the callback ``action``, and retry it in the background if it fails.

        ``action`` performs the last step of a cutover or rollback, or restores the previous state after a cutover or
        rollback has failed.
        """

        def alone() -> None:
            with self.mutex:
                action()

        run_or_retry_later(FINISH_OPERATION, alone, self._errors)

    def run_in_background(self, action: Callable[[], object]) -> None:
        """Run a step for which the next operation must wait, but neither the clients nor the operator."""
        work = Thread(target=run_or_retry_later, args=(LONG_LEASES, action, self._errors), daemon=True)
        work.start()
        self._background = work
        work.join(FOREGROUND_SECONDS)

    def wait_for_background(self, seconds: float | None = None) -> None:
        if self._background is not None:
            self._background.join(seconds)
