"""Runs blocking DNS lookups on a limited number of threads."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from contextlib import suppress
from functools import partial
from threading import Thread
from typing import Any, Final

from twisted.internet.defer import Deferred

from pyetcd.transport.net.twisted_event_loop import Reactor

MAX_LOOKUPS: Final = 32


class SharedLookups:
    """Lets all callers that need the same lookup share one thread.

    The reactor's thread pool is not used. An unresponsive name server would occupy the pool, which also sends
    snapshots, and each retry would add a job to the pool's queue.
    """

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._waiters: dict[Hashable, set[Deferred[Any]]] = {}

    def run(self, function: Callable[..., object], *arguments: Hashable) -> Deferred[Any]:
        """Return a cancelable Deferred for ``function(*arguments)``.

        The Deferred fails with ConnectionError if MAX_LOOKUPS other lookups are in progress.
        """
        key = (function, arguments)
        waiters = self._waiters.get(key, set())
        result: Deferred[Any] = Deferred(waiters.discard)
        if key not in self._waiters:
            if len(self._waiters) >= MAX_LOOKUPS:
                result.errback(ConnectionError(f"{MAX_LOOKUPS} DNS lookups are pending. Check the name servers"))
                return result
            Thread(target=self._look_up, args=(key, partial(function, *arguments)), name="lookup", daemon=True).start()
            self._waiters[key] = waiters
        waiters.add(result)
        return result

    def _look_up(self, key: Hashable, job: Callable[[], object]) -> None:
        try:
            found = job()
        except Exception as error:
            found = error
        with suppress(RuntimeError):  # The event loop has been closed.
            self._reactor.callFromThread(self._finish, key, found)

    def _finish(self, key: Hashable, found: object) -> None:
        waiters = self._waiters.pop(key)
        while waiters:
            if isinstance(found, Exception):
                waiters.pop().errback(found)
            else:
                waiters.pop().callback(found)
