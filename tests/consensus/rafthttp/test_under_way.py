"""Coroutines that run side by side end as one, and leave no error behind that nobody has seen."""

from __future__ import annotations

import gc
from collections.abc import Iterator

import pytest
from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import globalLogPublisher

from pyetcd.consensus.rafthttp.under_way import together


@pytest.fixture(autouse=True)
def nothing_is_logged() -> Iterator[None]:
    """Twisted logs the error of a Deferred when that is collected."""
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
    return Deferred.fromCoroutine(together(map(wait, answers))).addBoth(results.append), results


def test_answers_come_in_the_order_of_the_questions() -> None:
    first, second = Deferred(), Deferred()
    _, results = asked(first, second)
    second.callback(2)
    first.callback(1)
    assert results == [[1, 2]]


def test_a_member_that_stops_while_it_asks_the_others_logs_no_error() -> None:
    asking, results = asked(Deferred(), Deferred())
    asking.cancel()
    assert [result.type for result in results] == [CancelledError]


def test_an_error_is_raised_as_what_it_is() -> None:
    failing = Deferred()
    _, results = asked(failing)
    failing.errback(KeyError("unforeseen"))
    assert [result.type for result in results] == [KeyError]
