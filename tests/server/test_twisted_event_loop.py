"""If deferred work or work on another thread raises, its request fails and the error is reported once."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from twisted.internet.testing import MemoryReactorClock

from pyetcd.base.event_loop_interface import abort_on_error
from pyetcd.server.twisted_event_loop import ServerLoop
from pyetcd.storage.worker_thread import ThreadWorker
from tests.api.rpc.recorded_call import RecordedCall


class Reactor(MemoryReactorClock):
    def callFromThread(self, work: Callable[..., object], *arguments: Any) -> None:
        self.callLater(0, work, *arguments)


def fail(*_result: object) -> None:
    """Simulate a bug in a handler."""
    raise LookupError


def on_a_thread(loop: ServerLoop, work: Callable[..., object]) -> None:
    worker = ThreadWorker(loop.from_thread, "test")
    worker.submit(int, work)
    worker.close()


WAYS: dict[str, Callable[[ServerLoop, Callable[..., object]], object]] = {
    "next turn": lambda loop, work: loop.soon(work),
    "timer": lambda loop, work: loop.later(1.0, work),
    "worker thread": on_a_thread,
}


@pytest.mark.parametrize("way", WAYS)
def test_exception_in_a_scheduled_callback_fails_the_request_and_is_reported_once(way: str) -> None:
    reactor, errors, call = Reactor(), [], RecordedCall(None)  # type: ignore[var-annotated]
    loop = ServerLoop(reactor, errors.append)
    WAYS[way](loop, abort_on_error(call, fail))
    assert call.open
    reactor.advance(1)
    assert call.status == (13, "internal error") and call.ends == 1
    assert [type(error) for error in errors] == [LookupError]
