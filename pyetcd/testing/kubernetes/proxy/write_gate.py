"""Delays the test's writes while a crashed operator cannot serve its webhook."""

from __future__ import annotations

from threading import Event
from typing import Any
from weakref import WeakSet

from twisted.internet.defer import Deferred

from pyetcd.testing.kubernetes.proxy.connection import Exchange
from pyetcd.testing.kubernetes.proxy.request import Headers

MAX_SECONDS = 30.0


class WriteGate:
    """Call ``admit``, ``close`` and ``open`` on the reactor's thread.

    Attributes:
        in_flight: The writes that have passed the open gate, and have no response yet.
    """

    def __init__(self) -> None:
        self.in_flight: WeakSet[Exchange] = WeakSet()
        self._waiting: list[Deferred[None]] = []
        self._timer: Any = None
        self._is_open = Event()
        self._is_open.set()

    def admit(self) -> Exchange:
        write = _Write(self)
        if self._is_open.is_set():
            self.in_flight.add(write)
        else:
            write.delay = Deferred()
            self._waiting.append(write.delay)
        return write

    def close(self, reactor: Any) -> None:
        """Close for at most MAX_SECONDS, because the function that restarts the operator may also write."""
        self._is_open.clear()
        self._timer = reactor.callLater(MAX_SECONDS, self.open)

    def open(self) -> None:
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._is_open.set()
        waiting, self._waiting = self._waiting, []
        for each in waiting:
            each.callback(None)

    def wait_until_open(self) -> None:
        self._is_open.wait(MAX_SECONDS)


class _Write(Exchange):
    def __init__(self, gate: WriteGate) -> None:
        self._gate = gate

    def on_headers(self, status: int, headers: Headers) -> bool:
        self._gate.in_flight.discard(self)
        return False
