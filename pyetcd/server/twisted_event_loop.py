"""The event loop interface of one server, on top of a Twisted reactor. Several servers can share a reactor."""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from typing import Any

from pyetcd.base.event_loop_interface import INTERNAL_ERROR, WaitingCall
from pyetcd.transport.net.twisted_event_loop import Reactor, cancel, soon_function


class ServerLoop:
    """Schedules the callbacks and timers of one server on a Twisted reactor.

    Worker threads use ``from_thread`` to pass their results to the reactor's thread. Implements Loop
    (member/constructor_arguments.py).

    ``on_error`` is called with every exception that a scheduled function raises.
    """

    def __init__(self, reactor: Reactor, on_error: Callable[[Exception], None]) -> None:
        self.reactor = reactor
        self.on_error = on_error
        self._timers: set[Any] = set()
        self._closed = False
        self.now = time.monotonic  # Twisted's own reactors use the wall clock
        self.soon: Callable[..., object] = partial(soon_function(reactor), self._run)
        self.from_thread: Callable[..., object] = partial(reactor.callFromThread, self._run)

    def _run(self, action: Callable[..., object], *arguments: Any) -> None:
        try:
            action(*arguments)
        except Exception as error:
            self.on_error(error)

    def failed(self, error: Exception, call: WaitingCall | None) -> None:
        try:
            if call is not None:
                call.abandon(*INTERNAL_ERROR)
        finally:
            self.on_error(error)

    def later(self, seconds: float, action: Callable[[], object]) -> Callable[[], None]:

        def run() -> None:
            self._timers.discard(timer)
            self._run(action)

        def end() -> None:
            self._timers.discard(timer)
            cancel(timer)

        timer = self.reactor.callLater(seconds, run)
        self._timers.add(timer)
        if self._closed:
            end()
        return end

    def close(self) -> None:
        """Cancel all pending timers. A timer that is created after this call is canceled immediately."""
        self._closed = True
        for timer in self._timers:
            cancel(timer)
        self._timers.clear()
