"""Connects an http2.Connection to a transport, and writes its output once per event loop iteration."""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Any, Final
from typing import Protocol as Structural

from twisted.internet.interfaces import IHalfCloseableProtocol, IPushProducer
from twisted.internet.protocol import Protocol
from zope.interface import classImplements

from pyetcd.transport.http2.connection import Connection
from pyetcd.transport.net.open_connections import Connections

LINGER: Final = 1.0
"""Seconds for which a closing connection keeps reading, as in gRPC-Go.

Unread input would otherwise turn the close into a TCP reset, which could discard the GOAWAY.
"""


class ConnectionFactory(Structural):
    """A function that creates the HTTP/2 ``Connection`` object for a new client.

    A typical factory is a ``functools.partial`` of the class ``Connection`` with a router and settings.
    """

    def __call__(self, *, now: float, peer: str, on_output: Callable[[Connection], None]) -> Connection: ...


class Session(Protocol):
    """The Twisted protocol of a connection that has been identified as HTTP/2."""

    transport: Any

    def __init__(self, port: Connections, peer: str, new_connection: ConnectionFactory) -> None:
        self._port = port
        self._dirty = False
        self._finishing = False
        self._cancel_close: Callable[[], None] | None = None
        self._clock = port.loop.now
        self.wake_scheduled = inf
        self.connection: Connection = new_connection(now=self._clock(), peer=peer, on_output=self._on_output)
        port.add(self)

    # -- the transport calls these ---------------------------------------------------------------------------------

    def connectionMade(self) -> None:
        self.transport.registerProducer(self, True)

    def dataReceived(self, data: bytes) -> None:
        self.connection.receive(data, self._clock())
        if not self._dirty and self._wants_flush():
            self._schedule_flush()

    def _wants_flush(self) -> bool:
        """Return whether ``flush`` must run for this connection at the end of this event loop iteration.

        Receiving data does not always require a flush. For example, a write request has no response to send until the
        request has been written to the WAL.
        """
        state = self.connection.state
        output = state.output
        return bool(output.frames or output.waiting or state.wake_at < self.wake_scheduled or state.closing)

    def readConnectionLost(self) -> None:
        """Close the connection, because a client that has half-closed it sends no more requests."""
        self._close()

    def writeConnectionLost(self) -> None: ...

    def pauseProducing(self) -> None:
        """Stop writing to the socket, because the transport's write buffer is full.

        Also stop receiving requests, so that unsent responses do not accumulate.
        """
        self.connection.transport_writable(False)
        self.transport.pauseProducing()

    def resumeProducing(self) -> None:
        self.connection.transport_writable(True)
        self.transport.resumeProducing()
        self._schedule_flush()

    def stopProducing(self) -> None: ...

    def connectionLost(self, reason: object = None) -> None:
        self._finishing = True  # a flush may still be scheduled, and Twisted's own transports cannot be closed twice
        if self._cancel_close is not None:
            self._cancel_close()
        self._port.remove(self)
        self.connection.lost()

    # -- the connection's side -------------------------------------------------------------------------------------

    def _on_output(self, _connection: Connection) -> None:
        if not self._dirty:
            self._dirty = True
            self._port.schedule_flush(self)

    def _schedule_flush(self) -> None:
        if not self._dirty:
            self._dirty = True
            self._port.schedule_flush(self)

    def flush(self) -> None:
        """Send all output of this event loop iteration in one write."""
        self._dirty = False
        connection = self.connection
        state = connection.state
        output = state.output
        if output.writable or state.closing:
            data = connection.take_output()
            if data and not self._finishing:
                if isinstance(data, list):
                    self.transport.writeSequence(data)
                else:
                    self.transport.write(data)
            if not output.must_notify and output.writable:
                self._schedule_flush()
        if state.wake_at < self.wake_scheduled and not state.closing:
            self._port.wheel.schedule(self, state.wake_at)
        if state.closing:
            self._finish()

    def tick(self, now: float) -> None:
        """Run any timers of the HTTP/2 connection that are due at the time ``now``."""
        self.connection.tick(now)
        if not self._dirty and self._wants_flush():
            self.flush()

    def shut_down(self) -> None:
        """Close the connection after the in-flight calls have ended."""
        self.connection.shut_down(self._clock())
        self.flush()

    def abort(self) -> None:
        self.transport.abortConnection()

    def _finish(self) -> None:
        """Shut down the sending side of the socket.

        The connection closes completely after LINGER seconds, or earlier if the client disconnects.
        """
        if self._finishing:
            return
        self._finishing = True
        self.transport.loseWriteConnection()
        self._cancel_close = self._port.loop.later(LINGER, self._close)

    def _close(self) -> None:
        self.transport.unregisterProducer()  # the transport would otherwise wait for more data
        self.transport.loseConnection()


classImplements(Session, IHalfCloseableProtocol, IPushProducer)
