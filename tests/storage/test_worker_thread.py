"""Workers run jobs in order and report each result to the event loop."""

from __future__ import annotations

import threading
from collections.abc import Callable
from queue import SimpleQueue

from pyetcd.storage.worker_thread import SteppedWorker, ThreadWorker


def fail() -> None:
    raise OSError("broken")


def test_jobs_run_in_order_on_a_thread_and_callbacks_run_on_the_loop() -> None:
    calls: SimpleQueue[tuple[Callable[..., object], tuple[object, ...]]] = SimpleQueue()
    worker = ThreadWorker(lambda function, *args: calls.put((function, args)), "test")
    ran: list[object] = []
    heard: list[object] = []
    for n in range(50):
        worker.submit(lambda n=n: ran.append((n, threading.current_thread().name)), heard.append)  # type: ignore[misc]
    worker.submit(fail, heard.append)
    worker.close()
    assert ran == [(n, "test") for n in range(50)] and heard == []
    while not calls.empty():
        function, args = calls.get()
        function(*args)
    assert heard[:50] == [None] * 50 and str(heard[50]) == "broken"


def test_stepped_worker_runs_jobs_only_when_step_or_close_is_called() -> None:
    worker = SteppedWorker()
    trace: list[object] = []
    worker.submit(lambda: trace.append("first"), trace.append)
    worker.submit(fail, lambda error: trace.append(str(error)))
    assert trace == []
    assert worker.step() and trace == ["first", None]
    worker.close()
    assert trace == ["first", None, "broken"] and not worker.step()
