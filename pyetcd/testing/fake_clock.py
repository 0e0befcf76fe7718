"""A server clock that tests can advance."""

from __future__ import annotations

import time
from collections.abc import Callable
from operator import attrgetter

from pyetcd.server.twisted_event_loop import ServerLoop
from pyetcd.transport.net.twisted_event_loop import Reactor


class FakeClockLoop(ServerLoop):
    """A ServerLoop whose clock a test can advance. The timers of network connections still use real time."""

    def __init__(self, reactor: Reactor, on_error: Callable[[Exception], None]) -> None:
        super().__init__(reactor, on_error)
        self.now = self._now
        self.in_real_time = super().later
        self.waiting: set[Timer] = set()
        self._ahead = 0.0

    def _now(self) -> float:
        return time.monotonic() + self._ahead

    def later(self, seconds: float, action: Callable[[], object]) -> Callable[[], None]:
        timer = Timer(self, self._now() + seconds, action)
        timer.start()
        return timer.cancel

    def advance(self, seconds: float) -> None:
        """Advance the clock. Each overdue timer fires once in the next loop iteration, as after a system suspend."""
        self._ahead += seconds
        for timer in sorted(self.waiting, key=attrgetter("due")):
            timer.cancel()
            timer.start()


class Timer:
    """An action that is scheduled for the time ``due``."""

    def __init__(self, loop: FakeClockLoop, due: float, action: Callable[[], object]) -> None:
        self.due = due
        self._loop = loop
        self._action = action
        self._cancel: Callable[[], None] = lambda: None

    def start(self) -> None:
        self._loop.waiting.add(self)
        self._cancel = self._loop.in_real_time(max(self.due - self._loop.now(), 0.0), self._run)

    def cancel(self) -> None:
        """Cancel the timer. This is safe to call at any time."""
        self._loop.waiting.discard(self)
        self._cancel()

    def _run(self) -> None:
        self._loop.waiting.discard(self)
        self._action()
