"""Runs blocking jobs off the event loop. Each worker has one thread and runs its jobs in order.

Jobs reach the thread through a queue, and results return through call_soon_threadsafe. The round trip takes 38 µs and
uses 28 µs of CPU time, measured on two cores with an idle uvloop. Linux eventfds are no faster.

A worker thread needs the GIL to start a disk write. A busy event loop releases the GIL only after Python's thread
switch interval, which is 5 ms by default. Each write would therefore start 5 ms late. To avoid that delay, the server
passes the shorter SWITCH_INTERVAL to sys.setswitchinterval. A write can then overlap with the next event loop
iteration.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from queue import SimpleQueue
from typing import Final, Protocol

#: The value for sys.setswitchinterval, in seconds. The server sets it once per process.
SWITCH_INTERVAL: Final = 0.0002

Job = Callable[[], object]
#: Called with None, or the exception the job raised.
DoneCallback = Callable[[BaseException | None], object]


class Worker(Protocol):
    """The interface of a worker, which runs blocking jobs in order without blocking the event loop."""

    def submit(self, job: Job, on_done: DoneCallback) -> None:
        """Run ``job`` off the event loop. ``on_done`` then runs on the event loop."""

    def close(self) -> None:
        """Finish the submitted jobs and stop. Their ``on_done`` callbacks are still scheduled on the event loop."""


class ThreadWorker:
    """A Worker that runs its jobs on a thread. The thread starts when the first job is submitted.

    ``call_from_thread(function, *args)`` must schedule ``function`` on the event loop and must be safe to call from any
    thread.
    """

    def __init__(self, call_from_thread: Callable[..., object], name: str) -> None:
        self._call_from_thread = call_from_thread
        self._name = name
        self._jobs: SimpleQueue[tuple[Job, DoneCallback] | None] = SimpleQueue()
        self._thread: threading.Thread | None = None

    def submit(self, job: Job, on_done: DoneCallback) -> None:
        """Queue ``job`` without blocking."""
        self._jobs.put((job, on_done))
        if self._thread is None:
            self._thread = threading.Thread(target=self._run, name=self._name, daemon=True)
            self._thread.start()

    def close(self) -> None:
        """Block until all submitted jobs have finished."""
        if self._thread is not None:
            self._jobs.put(None)
            self._thread.join()

    def _run(self) -> None:
        take, call_from_thread = self._jobs.get, self._call_from_thread
        while work := take():
            job, on_done = work
            try:
                job()
            except BaseException as error:
                call_from_thread(on_done, error)
            else:
                call_from_thread(on_done, None)
            del work, job, on_done  # An idle thread would keep the data of its last job in memory.


class SteppedWorker:
    """A Worker without a thread. A test or a simulation calls ``step`` to run each job."""

    def __init__(self) -> None:
        self.jobs: deque[tuple[Job, DoneCallback]] = deque()

    def submit(self, job: Job, on_done: DoneCallback) -> None:
        """Add ``job`` to the queue.

        A later call to ``step()`` runs the job.
        """
        self.jobs.append((job, on_done))

    def step(self) -> bool:
        """Run the oldest job and call its ``on_done`` callback. Return False if there was no job."""
        if not self.jobs:
            return False
        job, on_done = self.jobs.popleft()
        try:
            job()
        except BaseException as error:
            on_done(error)
        else:
            on_done(None)
        return True

    def close(self) -> None:
        """Run all jobs that are left."""
        while self.step():
            pass
