"""Supervised work is retried after errors such as a full disk, and is reported as stalled until it succeeds."""

from __future__ import annotations

import errno
import json
from typing import Any

import pytest

from pyetcd.operations.logs.logger import Logger, LogOutput
from pyetcd.remote_cluster.recent_errors import ErrorTracker
from pyetcd.remote_cluster.supervised_thread import SupervisedThread, run_or_retry_later
from tests.migrate.workload import until


class Lines:
    """A log sink that collects the parsed log lines."""

    def __init__(self) -> None:
        self.all: list[dict[str, Any]] = []

    def write(self, data: bytes) -> None:
        self.all.append(json.loads(data))


@pytest.fixture
def lines() -> Lines:
    return Lines()


@pytest.fixture
def troubles(lines: Lines) -> ErrorTracker:
    return ErrorTracker(Logger(LogOutput([], sinks=[lines])))


@pytest.mark.parametrize("problem", [OSError(errno.ENOSPC, "full"), ValueError("nobody foresaw this"), KeyError()])
def test_supervised_thread_reports_an_exception_and_calls_its_function_again(
    troubles: ErrorTracker, lines: Lines, problem: Exception
) -> None:
    problems = [problem] * 3
    met: list[Exception] = []
    steps: list[int] = []

    def step() -> None:
        if problems:
            raise problems.pop()
        steps.append(1)

    def on_failure(problem: Exception) -> float:
        met.append(problem)
        [standing] = troubles.stalls()
        assert standing["what"] == "work" and standing["why"] == work.stall_reason != ""
        return 0.0

    work = SupervisedThread("work", step, troubles, interval=0.001, on_failure=on_failure)
    work.start()
    assert until(lambda: len(steps) > 3)
    assert troubles.stalls() == [] and not work.stall_reason
    assert met == [problem] * 3
    assert not work.has_ended()
    work.stop()
    assert work.has_ended(60)
    assert [line["msg"] for line in lines.all] == ["mirror: stalled, retrying: work", "mirror: recovered: work"]


def test_error_in_failure_handler_does_not_stop_retries(troubles: ErrorTracker) -> None:
    tries: list[int] = []

    def step() -> None:
        tries.append(1)
        if len(tries) < 3:
            raise OSError(errno.EIO, "broken")
        work.stop()

    def on_failure(_: Exception) -> float:
        raise RuntimeError("this, too")

    work = SupervisedThread("work", step, troubles, on_failure=on_failure)
    work.run()
    assert len(tries) == 3 and troubles.stalls() == []


def test_function_that_raises_an_error_is_retried_in_the_background_until_it_succeeds(troubles: ErrorTracker) -> None:
    full = [True]
    done: list[int] = []

    def action() -> None:
        if full:
            raise OSError(errno.ENOSPC, "full")
        done.append(1)

    assert not run_or_retry_later("the note", action, troubles)
    assert troubles.stall_reason("the note")
    full.clear()
    assert until(lambda: not troubles.stalls())
    assert done == [1]
    assert run_or_retry_later("the note", action, troubles) and done == [1, 1]


def test_error_tracker_lists_each_repeated_error_once_with_its_count() -> None:
    troubles = ErrorTracker(Logger(LogOutput([])))
    for n in range(50):
        troubles.record("no answer", f"endpoint {n % 2}")
    troubles.record("once", "only")
    assert troubles.count == 51 and troubles.last == "once: only"
    assert [(each["text"], each["times"]) for each in troubles.recent()] == [
        ("once: only", 1),
        ("no answer: endpoint 1", 25),
        ("no answer: endpoint 0", 25),
    ]
