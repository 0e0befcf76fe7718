"""Helpers that cancel coroutines as a group, run them concurrently, or run them with a timeout."""

from __future__ import annotations

from collections.abc import Coroutine, Iterable
from typing import Any, TypeVar

from twisted.internet.defer import CancelledError, Deferred, FirstError, gatherResults
from twisted.internet.defer import TimeoutError as Late
from twisted.internet.task import deferLater
from twisted.python.failure import Failure

from pyetcd.transport.net.twisted_event_loop import Reactor

T = TypeVar("T")


class TaskGroup:
    """A group of running coroutines that can be canceled together."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._all: set[Deferred[Any]] = set()

    def start(self, work: Coroutine[Any, Any, None]) -> None:
        """Start the coroutine ``work`` in the next event loop iteration.

        The delay ensures that the coroutine cannot call back into the caller before this method returns.
        """
        running: Deferred[Any] = deferLater(self._reactor, 0, Deferred.fromCoroutine, work)
        self._all.add(running)

        def ended(result: Any) -> Any:
            self._all.discard(running)
            work.close()  # the coroutine may never have started
            return None if isinstance(result, Failure) and result.check(CancelledError) else result

        running.addBoth(ended)

    def cancel(self) -> None:
        for running in tuple(self._all):
            running.cancel()


async def gather(coroutines: Iterable[Coroutine[Any, Any, T]]) -> list[T]:
    """Run ``coroutines`` concurrently and return their results.

    If a coroutine fails, its original exception is raised instead of Twisted's FirstError wrapper. A cancellation
    therefore reaches the caller as CancelledError.
    """
    try:
        return await gatherResults([Deferred.fromCoroutine(work) for work in coroutines], consumeErrors=True)
    except FirstError as first:
        first.subFailure.raiseException()


async def with_timeout(reactor: Reactor, seconds: float, work: Coroutine[Any, Any, T]) -> T:
    """Return the result of ``work``, or raise TimeoutError if ``work`` takes longer than ``seconds``.

    The exception is Python's built-in TimeoutError, which is a subclass of OSError.
    """
    try:
        return await Deferred.fromCoroutine(work).addTimeout(seconds, reactor)
    except Late:
        raise TimeoutError from None
