"""Concurrent coroutines finish together, and leave no unhandled errors."""

from __future__ import annotations

import gc
from collections.abc import Iterator

import pytest
from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import globalLogPublisher

from pyetcd.consensus.rafthttp.task_group import gather


@pytest.fixture(autouse=True)
def nothing_is_logged() -> Iterator[None]:
    """Check that no error is logged. Twisted logs an unhandled error when its Deferred is garbage collected."""
    events = []
    gc.collect()
    globalLogPublisher.addObserver(events.append)
    yield
    gc.collect()
    globalLogPublisher.removeObserver(events.append)
    assert [event["log_failure"] for event in events if "log_failure" in event] == []


def asked(*answers: Deferred) -> tuple[Deferred, list]:
    async def wait(answer: Deferred) -> object:
        return await answer

    results = []
    return Deferred.fromCoroutine(gather(map(wait, answers))).addBoth(results.append), results


def test_gather_returns_results_in_input_order_even_if_the_tasks_finish_out_of_order() -> None:
    first, second = Deferred(), Deferred()
    _, results = asked(first, second)
    second.callback(2)
    first.callback(1)
    assert results == [[1, 2]]


def test_cancellation_logs_no_unhandled_error() -> None:
    asking, results = asked(Deferred(), Deferred())
    asking.cancel()
    assert [result.type for result in results] == [CancelledError]


def test_gather_preserves_the_exception_type_when_a_task_fails() -> None:
    failing = Deferred()
    _, results = asked(failing)
    failing.errback(KeyError("unforeseen"))
    assert [result.type for result in results] == [KeyError]
