"""Adapts a Twisted reactor to the EventLoop interface."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

Reactor = Any
"""A LoopReactor or one of Twisted's own reactors.

It provides IReactorTime, IReactorFromThreads, IReactorThreads, IReactorSocket, IReactorTCP and IReactorUNIX. The alias
is Any because type checkers do not understand Zope interfaces.
"""


def soon_function(reactor: Reactor) -> Callable[..., object]:
    """Return a function that runs a callback in the next event loop iteration.

    The result is the reactor's ``soon`` method if the reactor is a LoopReactor. Other reactors use ``callLater`` with a
    delay of zero, which is slower.
    """
    return getattr(reactor, "soon", None) or partial(reactor.callLater, 0)


class ReactorLoop:
    """An EventLoop that is backed by a Twisted IReactorTime: a reactor, or twisted.internet.task.Clock in a test."""

    def __init__(self, reactor: Reactor) -> None:
        self._call_later = reactor.callLater
        self.now: Callable[[], float] = reactor.seconds
        self.soon: Callable[[Callable[[], object]], object] = soon_function(reactor)

    def later(self, seconds: float, action: Callable[[], object]) -> Callable[[], None]:
        return partial(cancel, self._call_later(seconds, action))


def cancel(timer: Any) -> None:
    """Cancel a Twisted IDelayedCall. Do nothing if the call has already run or been canceled."""
    if timer.active():
        timer.cancel()
