"""Background threads that repeat a task, even after errors, until ``stop`` is called.

A full disk, an unreachable cluster and an unexpected error are all handled the same way. The thread reports that it is
stalled, and then retries the task. The thread cannot know how far a failed attempt got, so every task must be safe to
repeat.
"""

from __future__ import annotations

import threading
from collections.abc import Callable

from .recent_errors import ErrorTracker

RETRY_INTERVAL_SECONDS = 0.3


def default_retry_delay(_: Exception) -> float:
    """Return the default retry delay, in seconds."""
    return RETRY_INTERVAL_SECONDS


class SupervisedThread:
    """A background thread that runs a task repeatedly, even after errors, until ``stop`` is called.

    When the task fails, the thread marks itself as stalled in an ErrorTracker. The next successful run clears that
    mark. A long-running task should clear the mark sooner, by calling ``mark_recovered`` whenever it makes progress.

    Args:
        name: The name of the thread in error reports.
        step: The function that runs the task once.
        errors: The ErrorTracker to which the thread reports errors.
        interval: The seconds to wait after a successful run.
        on_failure: A function that takes the exception of a failed run, and returns the seconds to wait.
    """

    def __init__(
        self,
        name: str,
        step: Callable[[], object],
        errors: ErrorTracker,
        *,
        interval: float = 0.0,
        on_failure: Callable[[Exception], float] = default_retry_delay,
    ) -> None:
        self.name = name
        self.stopped = threading.Event()
        self._step = step
        self._errors = errors
        self._interval = interval
        self._on_failure = on_failure
        self._thread = threading.Thread(target=self.run, name=name, daemon=True)

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        """Ask the thread to exit. A task that is already running is not interrupted."""
        self.stopped.set()

    def has_ended(self, seconds: float = 0.0) -> bool:
        """Wait up to ``seconds`` for the thread to exit, and return whether it has exited."""
        if self._thread.ident is not None:
            self._thread.join(seconds)
        return not self._thread.is_alive()

    def mark_recovered(self) -> None:
        self._errors.mark_recovered(self.name)

    @property
    def stall_reason(self) -> str:
        """A message that says why the thread's task is failing, or "" if the task has not failed or has recovered."""
        return self._errors.stall_reason(self.name)

    def run(self) -> None:
        """Run the task repeatedly on the current thread until ``stop`` is called."""
        while not self.stopped.is_set():
            self.stopped.wait(self.run_once())
        self._errors.forget_stall(self.name)

    def run_once(self) -> float:
        """Run the task once, and return the seconds to wait before the next run."""
        try:
            self._step()
        except Exception as problem:
            self._errors.mark_stalled(self.name, problem)
            return self._retry_delay(problem)
        self.mark_recovered()
        return self._interval

    def _retry_delay(self, problem: Exception) -> float:
        try:
            return self._on_failure(problem)
        except Exception as another:
            self._errors.mark_stalled(self.name, another)
            return RETRY_INTERVAL_SECONDS


def run_or_retry_later(name: str, action: Callable[[], object], errors: ErrorTracker) -> bool:
    """Run ``action`` now, and return whether that first attempt succeeded.

    If the first attempt fails, a background thread retries ``action`` until it succeeds.
    """

    def step() -> None:
        action()
        attempt.stop()

    attempt = SupervisedThread(name, step, errors)
    attempt.run_once()
    if not attempt.stopped.is_set():
        attempt.start()
    return attempt.stopped.is_set()
