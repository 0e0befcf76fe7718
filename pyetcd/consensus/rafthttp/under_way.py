"""Coroutines on a reactor: some that end together, and one that must end in time."""

from __future__ import annotations

from collections.abc import Coroutine, Iterable
from typing import Any, TypeVar

from twisted.internet.defer import CancelledError, Deferred, FirstError, gatherResults
from twisted.internet.defer import TimeoutError as Late
from twisted.internet.task import deferLater
from twisted.python.failure import Failure

from pyetcd.transport.net.turns import Reactor

T = TypeVar("T")


class UnderWay:
    """The coroutines that somebody has started and may have to end."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._all: set[Deferred[Any]] = set()

    def start(self, work: Coroutine[Any, Any, None]) -> None:
        """Begin in the next turn: who starts it may be in the middle of something."""
        running: Deferred[Any] = deferLater(self._reactor, 0, Deferred.fromCoroutine, work)
        self._all.add(running)

        def ended(result: Any) -> Any:
            self._all.discard(running)
            work.close()  # it may never have begun
            return None if isinstance(result, Failure) and result.check(CancelledError) else result

        running.addBoth(ended)

    def cancel(self) -> None:
        for running in tuple(self._all):
            running.cancel()


async def together(works: Iterable[Coroutine[Any, Any, T]]) -> list[T]:
    """Return what each of ``works`` does.  Raises the first error as it is, so that a cancellation stays one."""
    try:
        return await gatherResults([Deferred.fromCoroutine(work) for work in works], consumeErrors=True)
    except FirstError as first:
        first.subFailure.raiseException()


async def within(reactor: Reactor, seconds: float, work: Coroutine[Any, Any, T]) -> T:
    """Return what ``work`` does.  Raises the TimeoutError that is an OSError."""
    try:
        return await Deferred.fromCoroutine(work).addTimeout(seconds, reactor)
    except Late:
        raise TimeoutError from None
