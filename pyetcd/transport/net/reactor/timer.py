"""An event loop timer that has the same interface as the result of Twisted's ``callLater``."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from twisted.internet.error import AlreadyCalled, AlreadyCancelled
from twisted.internet.interfaces import IDelayedCall
from zope.interface import classImplements


class LoopTimer:
    """A call that is scheduled to run after a delay.

    The constructor adds the timer to ``pending``, a set that the caller provides. The timer removes itself from that
    set when it runs or is canceled.
    """

    __slots__ = ("_action", "_handle", "_loop", "_pending", "_seconds")

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        seconds: Callable[[], float],
        pending: set[LoopTimer],
        delay: float,
        action: Callable[[], object],
    ) -> None:
        self._loop = loop
        self._seconds = seconds
        self._pending = pending
        self._action: Callable[[], object] | None = action
        self._handle = loop.call_later(delay, self._run) if delay else loop.call_soon(self._run)
        pending.add(self)

    def _run(self) -> None:
        action = self._end()
        action()

    def _end(self) -> Callable[[], object]:
        """Deactivate the timer and return its action. Raises Twisted's error if the timer is not active."""
        action = self._waiting()
        self._action = None
        self._pending.discard(self)
        return action

    def _waiting(self) -> Callable[[], object]:
        if self._action is None:
            raise AlreadyCancelled if self._handle.cancelled() else AlreadyCalled
        return self._action

    def active(self) -> bool:
        return self._action is not None

    def cancel(self) -> None:
        self._end()
        self._handle.cancel()

    def getTime(self) -> float:
        """Return the time at which the call is scheduled, measured by the clock of the reactor's ``seconds`` method."""
        return self._seconds() + self._remaining()

    def _remaining(self) -> float:
        # A call_soon handle has no scheduled time.
        when: Callable[[], float] = getattr(self._handle, "when", self._loop.time)
        return when() - self._loop.time()

    def reset(self, seconds: float) -> None:
        """Reschedule the call to run ``seconds`` from now."""
        self._waiting()
        self._handle.cancel()
        self._handle = self._loop.call_later(seconds, self._run)

    def delay(self, seconds: float) -> None:
        """Postpone the call by ``seconds``."""
        self.reset(self._remaining() + seconds)


classImplements(LoopTimer, IDelayedCall)
