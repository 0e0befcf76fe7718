"""Adapts an event loop transport to Twisted's transport interfaces."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Iterable
from contextlib import suppress
from time import perf_counter
from typing import Any, Final, cast

from twisted.internet.error import ConnectionAborted, ConnectionDone, ConnectionLost
from twisted.internet.interfaces import IAddress, IConsumer, IHalfCloseableProtocol, IPushProducer, ITCPTransport
from twisted.python.failure import Failure
from zope.interface import classImplements

from pyetcd.errors import reason
from pyetcd.transport.net.reactor.addresses import to_twisted_address

PIECE: Final = 8192
LARGEST_PIECE: Final = 32 * 1024
TIME_SLICE_SECONDS: Final = 0.002
"""Seconds for which one read may be processed before other connections get to run."""

BuildProtocol = Callable[["LoopTransport"], Any]
"""A function that returns the protocol of a new transport, or None where the connection is not wanted."""


class LoopTransport(asyncio.Protocol):
    """The transport of one connection.

    As with Twisted's own transports, ``protocol`` may be replaced at any time.
    """

    def __init__(
        self,
        soon: Callable[[Callable[[], object]], object],
        build: BuildProtocol,
        lost: Callable[[Failure], object],
        open: set[LoopTransport],
    ) -> None:
        """Create a transport that is not connected yet.

        Args:
            soon: A function that schedules a callback for the next iteration of the event loop.
            build: A function that creates the Twisted protocol once the connection is established.
            lost: A callback that is called after the protocol's ``connectionLost``.
            open: The set of all connected transports. The transport adds itself when it connects, and removes itself
                when it disconnects.
        """
        self.protocol: Any = None
        self.connected = self.disconnecting = self.disconnected = False
        self._soon = soon
        self._build = build
        self._lost = lost
        self._open = open
        self._aborted = False
        self._unread = b""
        self._protocol_paused = False  # the protocol has paused reading
        self._paused = False  # the loop does not read
        self._reads_soon = False
        self._ended = False
        self._producer: Any = None
        self._streaming = False
        self._full = False
        self._close_after_producer = False
        self._accepts_writes = False
        self._when_sent: Callable[[], object] | None = None  # closes the connection, or only its sending side

    # -- the loop calls these --------------------------------------------------------------------------------------

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._peer = to_twisted_address(transport.get_extra_info("peername"))
        self.connected = self._accepts_writes = True
        self._open.add(self)
        self.protocol = self._build(self)
        if self.protocol is None:
            self.abortConnection()
        else:
            self.protocol.makeConnection(self)

    def data_received(self, data: bytes) -> None:
        if self._paused:  # uvloop starts reading after connection_made, even if that method paused it
            self._unread += data
            self._transport.pause_reading()
        elif len(data) > PIECE:
            self._unread = data
            self._deliver_unread()
        else:
            self.protocol.dataReceived(data)

    def eof_received(self) -> bool:
        """Handle the end of the peer's data, and return True to keep the connection open.

        The connection must stay open because the protocol may still have a response to send.
        """
        self._ended = True
        self._update_reading()
        return True

    def pause_writing(self) -> None:
        self._full = True
        if self._producer is not None and self._streaming:
            self._producer.pauseProducing()

    def resume_writing(self) -> None:
        self._full = False
        if self._producer is not None:
            self._producer.resumeProducing()
        if self._when_sent is not None:
            self._soon(self._close_if_sent)

    def connection_lost(self, problem: Exception | None) -> None:
        if self.disconnected:  # the reactor has reported the loss during its shutdown
            return
        self._open.discard(self)
        self.connected = self._accepts_writes = False
        self.disconnected = True
        self._when_sent = None
        producer, self._producer = self._producer, None
        if producer is not None:
            producer.stopProducing()
        closed = ConnectionAborted if self._aborted else ConnectionDone
        failure = Failure(closed() if problem is None else ConnectionLost(reason(problem)))
        protocol, self.protocol = self.protocol, None  # break the reference cycle
        if protocol is not None:
            protocol.connectionLost(failure)
        self._lost(failure)

    # -- reading ---------------------------------------------------------------------------------------------------

    def _deliver_unread(self) -> None:
        """Deliver the buffered incoming data to the protocol in small pieces.

        The data may contain thousands of requests. To avoid blocking the event loop, the method stops after
        TIME_SLICE_SECONDS and leaves any remaining data for the next iteration.
        """
        self._reads_soon = False
        data, at, size = self._unread, 0, PIECE
        before = start_time = perf_counter()  # the loop's own clock does not advance during an iteration
        while at < len(data) and self._can_deliver() and before < start_time + TIME_SLICE_SECONDS:
            piece = data[at : at + size]
            at += size
            self.protocol.dataReceived(piece)
            now = perf_counter()
            if now - before < TIME_SLICE_SECONDS / 10:
                size = min(2 * size, LARGEST_PIECE)
            before = now
        self._unread = data[at:]
        self._update_reading()

    def _can_deliver(self) -> bool:
        return self.connected and not self._protocol_paused and not self.disconnecting

    def _update_reading(self) -> None:
        """Pause or resume reading from the socket, as the current state requires.

        Reading is paused in each of these cases:

        - Some received data has not been passed to the Twisted protocol yet.
        - The protocol has paused the transport.
        - The connection is closing.

        If the peer has closed its side and the protocol has received all data, the method also reports EOF.
        """
        if self._unread and not self._reads_soon and self._can_deliver():
            self._reads_soon = True
            self._soon(self._deliver_unread)
        pause = self._protocol_paused or self.disconnecting or bool(self._unread)
        if pause != self._paused and not self._transport.is_closing():
            self._paused = pause
            (self._transport.pause_reading if pause else self._transport.resume_reading)()
        if self._ended and not self._unread:
            self._report_eof()

    def _report_eof(self) -> None:
        self._ended = False
        if IHalfCloseableProtocol.providedBy(self.protocol):
            self.protocol.readConnectionLost()
        else:
            self._close()

    # -- ITransport ------------------------------------------------------------------------------------------------

    def write(self, data: bytes) -> None:
        if self._accepts_writes:
            self._transport.write(data)
            if self._producer is not None and not self._streaming:
                self._pull()

    def writeSequence(self, data: Iterable[bytes]) -> None:
        if self._accepts_writes:
            self._transport.writelines(data)
            if self._producer is not None and not self._streaming:
                self._pull()

    def loseConnection(self, _reason: object = None) -> None:
        """Close the connection after all buffered data has been sent.

        If a producer is registered, the connection stays open until the producer has finished. As with Twisted's
        transports, data can still be written after this call, until the send buffer becomes empty.
        """
        if self._producer is not None:
            self._close_after_producer = True
        elif self.connected and not self.disconnecting:
            self.disconnecting = True
            self._after_sending(self._close)
            self._update_reading()

    def abortConnection(self) -> None:
        self.disconnecting, self._accepts_writes, self._when_sent = True, False, None
        self._aborted = True
        self._transport.abort()

    def loseWriteConnection(self) -> None:
        if self._accepts_writes and not self.disconnecting and self._transport.can_write_eof():
            self._after_sending(self._close_sending_side)

    def _after_sending(self, close: Callable[[], object]) -> None:
        self._when_sent = close
        self._soon(self._close_if_sent)

    def _close_if_sent(self) -> None:
        close = self._when_sent
        if close is None or self._transport.is_closing():
            return
        if self._transport.get_write_buffer_size():
            self._transport.set_write_buffer_limits(0, 0)  # The loop calls resume_writing when the buffer is empty.
        else:
            self._when_sent = None
            close()

    def _close(self) -> None:
        self._accepts_writes = False
        self._transport.close()

    def _close_sending_side(self) -> None:
        self._accepts_writes = False
        with suppress(OSError):  # the client has disconnected; only asyncio's own loop raises this
            self._transport.write_eof()
        if IHalfCloseableProtocol.providedBy(self.protocol):
            self.protocol.writeConnectionLost()

    def getPeer(self) -> IAddress:
        return self._peer

    def getHost(self) -> IAddress:
        return to_twisted_address(self._transport.get_extra_info("sockname"))

    # -- ITCPTransport ---------------------------------------------------------------------------------------------

    def getHandle(self) -> socket.socket:
        connected: socket.socket = self._transport.get_extra_info("socket")
        return connected

    def getTcpNoDelay(self) -> bool:
        return bool(self.getHandle().getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY))

    def setTcpNoDelay(self, enabled: bool) -> None:
        if self.getHandle().family != socket.AF_UNIX:
            self.getHandle().setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, bool(enabled))

    def getTcpKeepAlive(self) -> bool:
        return bool(self.getHandle().getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE))

    def setTcpKeepAlive(self, enabled: bool) -> None:
        self.getHandle().setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, bool(enabled))

    # -- IConsumer -------------------------------------------------------------------------------------------------

    def registerProducer(self, producer: Any, streaming: bool) -> None:
        if self._producer is not None:
            raise RuntimeError(
                f"cannot register the producer {producer!r}, because {self._producer!r} is still registered"
            )
        if self.disconnected:
            producer.stopProducing()
            return
        self._producer = producer
        self._streaming = streaming
        if not streaming:
            self._pull()
        elif self._full:
            producer.pauseProducing()

    def unregisterProducer(self) -> None:
        self._producer = None
        if self._close_after_producer:
            self.loseConnection()

    def _pull(self) -> None:
        """Ask a pull producer for more data if the transport's write buffer has room."""
        self._soon(self._resume_producer)

    def _resume_producer(self) -> None:
        if self._producer is not None and not self._streaming and not self._full:
            self._producer.resumeProducing()

    # -- IPushProducer: the protocol pauses and resumes reading ----------------------------------------------------

    def pauseProducing(self) -> None:
        self._protocol_paused = True
        self._update_reading()

    def resumeProducing(self) -> None:
        self._protocol_paused = False
        self._update_reading()

    def stopProducing(self) -> None:
        self.loseConnection()

    def stopReading(self) -> None:
        self.pauseProducing()

    def startReading(self) -> None:
        self.resumeProducing()


classImplements(LoopTransport, ITCPTransport, IConsumer, IPushProducer)
