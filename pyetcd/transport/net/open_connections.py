"""Tracks the open connections of one port.

The connections share one timer wheel, their output is written once per event loop iteration, and they are stopped
together at shutdown.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol

from twisted.internet.defer import Deferred

from pyetcd.base.event_loop_interface import EventLoop
from pyetcd.transport.net.timer_wheel import TimerTarget, TimerWheel

ABORT_WAIT_SECONDS: Final = 0.1
"""Seconds to wait for aborted connections to close."""


class OpenConnection(Protocol):
    """The interface of a connection whose protocol is not gRPC or is not known yet."""

    def shut_down(self) -> None:
        """Close the connection after its in-flight requests have finished, or immediately if there are none."""

    def abort(self) -> None: ...


class GRPCConnection(OpenConnection, TimerTarget, Protocol):
    """The interface that a port needs from each of its gRPC connections."""

    def flush(self) -> None:
        """Write the output that was buffered during this event loop iteration to the socket."""


class Connections:
    """The open connections of one port.

    Attributes:
        sessions: The gRPC connections.
        others: All other connections.
        opened: The total number of connections that the port has accepted.
    """

    def __init__(self, loop: EventLoop) -> None:
        self.loop = loop
        self.wheel = TimerWheel(loop)
        self.sessions: set[GRPCConnection] = set()
        self.others: set[OpenConnection] = set()
        self.opened = 0
        self.stopping = False
        self._dirty: list[GRPCConnection] = []
        self._waiting: list[Deferred[None]] = []
        self._cancel_limit: Callable[[], None] = lambda: None

    def add(self, session: GRPCConnection) -> None:
        self.sessions.add(session)

    def remove(self, session: GRPCConnection) -> None:
        self.sessions.discard(session)
        self.wheel.unschedule(session)
        self._check_stopped()

    def remove_other(self, connection: OpenConnection) -> None:
        self.others.discard(connection)
        self._check_stopped()

    def schedule_flush(self, session: GRPCConnection) -> None:
        """Schedule the pending output of ``session`` to be written at the end of this event loop iteration."""
        if not self._dirty:
            self.loop.soon(self.flush)
        self._dirty.append(session)

    def flush(self) -> None:
        """Write the pending output of all connections.

        This method runs automatically once per event loop iteration. A caller that has produced many responses may call
        it earlier to send them sooner.
        """
        dirty, self._dirty = self._dirty, []
        for session in dirty:
            session.flush()

    # -- shutdown --------------------------------------------------------------------------------------------------

    def stop(self, timeout: float) -> Deferred[None]:
        """Stop gracefully. Every gRPC client receives GOAWAY, and in-flight requests may finish.

        Connections that remain after ``timeout`` seconds are aborted. The Deferred fires when the last connection has
        closed, or shortly after the timeout at the latest.
        """
        stopped: Deferred[None] = Deferred()
        self._waiting.append(stopped)
        if not self.stopping:
            self.stopping = True
            self._cancel_limit = self.loop.later(timeout, self._abort_remaining)
            for connection in (*self.others, *self.sessions):
                connection.shut_down()
        self._check_stopped()
        return stopped

    def abort(self) -> None:
        """Abort every connection."""
        for connection in (*self.sessions, *self.others):
            connection.abort()

    def _abort_remaining(self) -> None:
        """Abort the connections that are still open during shutdown, and give them a short time to close."""
        self._cancel_limit = self.loop.later(ABORT_WAIT_SECONDS, self._end)
        self.abort()

    def _check_stopped(self) -> None:
        if self.stopping and not self.sessions and not self.others:
            self._end()

    def _end(self) -> None:
        self._cancel_limit()
        self.wheel.stop()
        waiting, self._waiting = self._waiting, []
        for stopped in waiting:
            stopped.callback(None)
