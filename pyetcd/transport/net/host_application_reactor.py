"""Give an embedded pyetcd server monotonic timers and IPv6 name resolution on any Twisted reactor.

A Twisted application that embeds the server supplies its own reactor. Twisted's built-in reactors schedule timers by
the wall clock, so setting the clock back would stop elections and lease expiry. They also resolve host names only to
IPv4 addresses. This module wraps the reactor to fix both problems.
"""

from __future__ import annotations

import socket
import time
from collections.abc import Callable
from heapq import heapify, heappop, heappush
from itertools import count
from threading import Condition, Thread
from typing import Any

from twisted.internet.abstract import isIPAddress, isIPv6Address
from twisted.internet.base import DelayedCall, ReactorBase
from twisted.logger import Logger

from pyetcd.transport.net.reactor.reactor import LoopReactor
from pyetcd.transport.net.shared_lookups import SharedLookups
from pyetcd.transport.net.twisted_event_loop import Reactor

IDLE_SECONDS = 1.0
"""The timer thread exits after this long without timers, so that a stopped server leaves no thread behind."""


class ApplicationReactor:
    """Wraps a Twisted reactor, and replaces ``seconds`` and ``callLater`` with versions that use a monotonic clock.

    All other attributes are delegated to the wrapped reactor.
    """

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        if not isinstance(reactor, ReactorBase):  # A fake reactor keeps its own clock.
            return
        self.seconds = time.monotonic
        if not isinstance(reactor, LoopReactor):
            self.callLater = _MonotonicTimers(reactor).call_later
            self.soon = reactor.callFromThread
            self._lookups = SharedLookups(reactor)
            self.resolve_host = self._resolve_host

    def __getattr__(self, name: str) -> Any:
        return getattr(self._reactor, name)

    async def _resolve_host(self, host: str) -> list[str]:
        """Return the IPv4 and IPv6 addresses of a host.

        Raises OSError if the host name is invalid or cannot be resolved.
        """
        if isIPAddress(host) or isIPv6Address(host):
            return [host]
        try:
            rows = await self._lookups.run(socket.getaddrinfo, host, None, 0, socket.SOCK_STREAM)
        except UnicodeError:
            raise ConnectionError(f"{host} is not a valid host name") from None
        return [str(row[4][0]) for row in rows]


class _MonotonicTimers:
    """Runs timers on the reactor's thread. A second thread wakes the reactor when the next timer is due."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._heap: list[tuple[float, int, Any]] = []
        self._order = count()
        self._canceled = 0
        self._changed = Condition()  # guards the next two attributes
        self._wake_at: float | None = None
        self._has_thread = False

    def call_later(self, delay: float, action: Callable[..., object], *args: object, **kwargs: object) -> Any:
        call = DelayedCall(time.monotonic() + delay, action, args, kwargs, self._cancel, self._add, time.monotonic)
        self._add(call)
        return call

    def _add(self, call: Any) -> None:
        heappush(self._heap, (call.getTime(), next(self._order), call))
        if self._heap[0][2] is call:
            self._wake_for_next()

    def _cancel(self, call: object) -> None:
        """Record that the timer ``call`` was canceled.

        Remove the canceled timers once they make up half of the timer heap.
        """
        self._canceled += 1
        if self._canceled * 2 > len(self._heap):
            self._heap = [entry for entry in self._heap if entry[2].active() and entry[2] is not call]
            heapify(self._heap)
            self._canceled = 0
            self._wake_for_next()

    def _run_due(self) -> None:
        now = time.monotonic()
        while self._heap and self._heap[0][0] <= now:
            _, _, call = heappop(self._heap)
            if call.active() and call.getTime() > now:  # The timer was postponed.
                heappush(self._heap, (call.getTime(), next(self._order), call))
            elif call.active():
                call.called = 1
                try:
                    call.func(*call.args, **call.kw)
                except Exception:
                    Logger(namespace=__name__).failure("unhandled exception in a timer")
        self._wake_for_next()

    def _wake_for_next(self) -> None:
        while self._heap and not self._heap[0][2].active():
            heappop(self._heap)
        with self._changed:
            self._wake_at = self._heap[0][0] if self._heap else None
            self._changed.notify()
            if self._heap and not self._has_thread:
                self._has_thread = True
                Thread(target=self._sleep_and_wake, name="pyetcd-timers", daemon=True).start()

    def _sleep_and_wake(self) -> None:
        with self._changed:
            while self._wake_at is not None or self._changed.wait_for(lambda: self._wake_at, IDLE_SECONDS):
                remaining = (self._wake_at or 0.0) - time.monotonic()
                if remaining > 0:
                    self._changed.wait(remaining)
                else:
                    self._wake_at = None
                    self._reactor.callFromThread(self._run_due)
            self._has_thread = False
