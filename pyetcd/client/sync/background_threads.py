"""The background tasks of the synchronous client, each of which runs on its own thread.

Each LiveMapping (a local copy of the keys under a prefix, which a watch keeps up to date) has one task. So does each
lease that is being kept alive, including the lease of a lock. One task reads each stream that watches share, and one
cancels the watches that were closed or garbage-collected.
"""

from __future__ import annotations

import contextlib
import sys
import threading
import time
from collections.abc import Coroutine

from pyetcd.client.core.failures import ClientClosed

from .coroutine_runner import run

_current = threading.local()  # the ``task`` attribute is the SyncTask of the current thread


class Cancelled(BaseException):
    """Raised in a task's thread when the task is cancelled during ``pause``."""


class SyncTask:
    """Runs a coroutine of ``pyetcd.client.core`` on its own thread."""

    def __init__(self, work: Coroutine[object, object, None]) -> None:
        self.cancelled = threading.Event()
        self._work = work
        self._thread = threading.Thread(target=self._run, name="pyetcd.client", daemon=True)
        if sys.is_finalizing():  # Starting a thread would raise PythonFinalizationError.
            work.close()
        else:
            self._thread.start()

    def cancel(self) -> None:
        """Stop the task at its next call to ``pause``."""
        if not sys.is_finalizing():  # The thread has stopped, and may hold the event's lock.
            self.cancelled.set()

    def is_alive(self) -> bool:
        return self._thread.is_alive()

    def join(self, timeout: float) -> None:
        if self._thread is not threading.current_thread():
            self._thread.join(timeout)

    def _run(self) -> None:
        _current.task = self
        with contextlib.suppress(Cancelled, ClientClosed):
            run(self._work)


def is_background_thread() -> bool:
    return hasattr(_current, "task")


def pause(seconds: float) -> None:
    """Sleep for ``seconds``. On the thread of a SyncTask, raise Cancelled as soon as that task is cancelled."""
    task: SyncTask | None = getattr(_current, "task", None)
    if task is None:
        time.sleep(seconds)
    elif task.cancelled.wait(seconds):
        raise Cancelled
