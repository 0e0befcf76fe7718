"""The observer is notified exactly once of each outcome of an observed HTTP/2 or JSON gateway call."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from pyetcd.api.http.json_gateway.call import GatewayCall
from pyetcd.transport.http2 import frames as f
from pyetcd.transport.http2.call_observer import CallObserver, ObservedCall
from pyetcd.transport.http2.grpc_method import Metadata
from pyetcd.transport.http2.send_buffer import Traffic
from tests.transport.http2.peer import DOWN, ECHO, ROPE, UNARY, WAIT, Raw, headers

End = tuple[float, int, int, bytes | None]


class Watched:
    """A connection with an observer, and the outcomes that the observer has received."""

    def __init__(self, *paths: bytes) -> None:
        self.clock = SimpleNamespace(now=10.0)
        self.ends: list[End] = []
        self.raw = Raw()
        self.methods = self.raw.router.methods
        self.observer = CallObserver(lambda: self.clock.now)
        self.observer.add(self)
        for method in map(self.methods.__getitem__, paths):
            method.start = self.observer.intercept(method, method.start)

    def ended(self, seen: ObservedCall, seconds: float, code: int, size: int, body: bytes | None) -> None:
        assert seen.call.observed is None
        self.ends.append((seconds, code, size, body))

    def waiting(self) -> Any:
        """Start a request, and return its call, which has no response yet."""
        self.raw.feed(self.raw.call(1, fields=headers(WAIT)))
        return self.raw.router.waiting[0]


@pytest.mark.parametrize(
    "path, end",
    [(UNARY, (0, 5, b"hello")), (ROPE, (0, 1000, None)), (DOWN, (0, -1, None)), (ECHO, (0, -1, None))],
)
def test_observer_is_notified_of_a_successful_response_and_its_size(
    path: bytes, end: tuple[int, int, bytes | None]
) -> None:
    watched = Watched(path)
    watched.raw.feed(watched.raw.call(1, b"hello", headers(path)))
    assert watched.ends == [(0.0, *end)]


@pytest.mark.parametrize("code", [5, 1])
def test_failed_or_canceled_call_is_reported_to_the_call_observer_exactly_once(code: int) -> None:
    watched = Watched(WAIT)
    call = watched.waiting()
    watched.clock.now = 12.5
    if code == 1:
        watched.raw.feed(f.reset_frame(1, f.ErrorCode.CANCEL))
    else:
        call.fail(code, "no")
    call.fail(7, "too late")
    call.reply(b"too late")
    assert watched.ends == [(2.5, code, -1, None)]


@pytest.mark.parametrize(
    "leave, end",
    [
        (lambda call: call.reply(b"x"), (0, 1, b"x")),
        (lambda call: call.reply_lazily(1, (b"x",)), (0, 1, None)),
        (lambda call: call.finish(), (0, -1, None)),
        (lambda call: call.fail(5, ""), (5, -1, None)),
        (lambda call: call.cancel(), (1, -1, None)),
        (lambda call: call.expire(), (4, -1, None)),
    ],
)
def test_observer_is_notified_exactly_once_for_every_way_that_a_json_gateway_call_can_end(
    leave: Any, end: tuple[int, int, bytes | None]
) -> None:
    watched = Watched()
    answerer: Any = SimpleNamespace(
        message=lambda size, pieces: None, end=lambda: None, fail=lambda code, text, by_service: None
    )
    call: Any = GatewayCall(watched.methods[WAIT], Metadata(WAIT, b"", ()), "me", answerer, Traffic(), print)
    watched.observer.observe(call, 2.0, "message")
    leave(call)
    leave(call)
    assert watched.ends == [(2.0, *end)]


def test_number_of_keys_in_a_response_is_recorded_only_for_slow_requests() -> None:
    watched = Watched()
    call = watched.waiting()
    watched.observer.record_key_count(call, "r", 3, 0.2)
    assert call.observed is None
    watched.observer.record_key_count(call, "r", 3, 0.4)
    assert call.observed.count == 3
    call.reply(b"")
    assert watched.ends == [(pytest.approx(0.4), 0, 0, b"")]
