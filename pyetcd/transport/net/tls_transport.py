"""The TLS layer of an established connection, between the socket's transport and the application protocol.

This module uses ``ssl.MemoryBIO``. Twisted's own TLS layer, which uses pyOpenSSL, takes twice as long.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, Final

from twisted.internet.interfaces import IConsumer, IHalfCloseableProtocol, IPushProducer, ITransport
from twisted.internet.protocol import Protocol
from zope.interface import classImplements

from pyetcd.transport.http2.send_buffer import Piece

_RECORD: Final = 16384
"""The maximum payload of a record in bytes, so that one read returns an entire record."""


class TLSTransport(Protocol):
    """Encrypts and decrypts data between the underlying ``transport`` and the application ``protocol``."""

    transport: Any

    def __init__(self, tls: ssl.SSLObject, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO) -> None:
        """Take over the TLS session ``tls`` after its handshake.

        ``incoming`` and ``outgoing`` are the session's buffers of encrypted data. ``incoming`` may already contain
        bytes that arrived after the handshake.
        """
        self.protocol: Any = None
        self._tls: ssl.SSLObject | None = tls
        self._read: Callable[[int], bytes] = tls.read
        self._incoming = incoming
        self._outgoing = outgoing

    def attach_protocol(self, protocol: Protocol) -> None:
        """Connect the application protocol to this transport, and pass it any data that has already arrived."""
        self.protocol = protocol
        protocol.makeConnection(self)
        self._decrypt()

    # -- the transport below calls these ---------------------------------------------------------------------------

    def dataReceived(self, data: bytes) -> None:
        self._incoming.write(data)
        self._decrypt()

    def readConnectionLost(self) -> None:
        if IHalfCloseableProtocol.providedBy(self.protocol):
            self.protocol.readConnectionLost()
        else:
            self.unregisterProducer()  # As without TLS, a producer does not keep the connection open after EOF.
            self.loseConnection()

    def writeConnectionLost(self) -> None: ...

    def connectionLost(self, reason: Any = None) -> None:
        self._tls = None  # free OpenSSL's state now, because a session may outlive its connection
        self._read = _closed
        protocol, self.protocol = self.protocol, None
        if protocol is not None:
            protocol.connectionLost(reason)

    def _decrypt(self) -> None:
        """Decrypt all received data, usually one record, and pass it to the protocol in one call."""
        incoming, ended = self._incoming, False
        data = b""
        try:
            data = self._read(_RECORD)
            if incoming.pending:
                data, ended = self._decrypt_remaining(data)
            elif not data:
                ended = True
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError:
            ended = True
        if self._outgoing.pending:
            self._flush()
        if data and self.protocol is not None:
            self.protocol.dataReceived(data)
        if ended and self.protocol is not None:
            self.readConnectionLost()

    def _decrypt_remaining(self, first: bytes) -> tuple[bytes, bool]:
        """Decrypt the remaining buffered TLS records.

        Args:
            first: The bytes that the caller has already decrypted.

        Returns:
            ``(data, ended)``. ``data`` is ``first`` followed by the newly decrypted bytes. ``ended`` is true if the
                peer has closed the TLS session or a TLS error has occurred.
        """
        pieces, incoming = [first], self._incoming
        try:
            while pieces[-1] and incoming.pending:
                pieces.append(self._read(_RECORD))
        except ssl.SSLWantReadError:
            return b"".join(pieces), False
        except ssl.SSLError:
            return b"".join(pieces), True
        return b"".join(pieces), not pieces[-1]

    def _flush(self) -> None:
        data = self._outgoing.read()
        if data:
            self.transport.write(data)

    # -- ITransport ------------------------------------------------------------------------------------------------

    def write(self, data: bytes) -> None:
        tls = self._tls
        if tls is None:
            return
        try:
            tls.write(data)
        except ssl.SSLError:
            self.transport.abortConnection()
            return
        self.transport.write(self._outgoing.read())

    def writeSequence(self, data: Iterable[Piece]) -> None:
        self.write(b"".join(data))

    def loseWriteConnection(self) -> None:
        """Close the write side by sending close_notify and then shutting down the socket."""
        self._send_close_notify()
        self.transport.loseWriteConnection()

    def loseConnection(self) -> None:
        self._send_close_notify()
        self.transport.loseConnection()

    def _send_close_notify(self) -> None:
        if self._tls is not None and not self.transport.disconnecting:
            with suppress(ssl.SSLError):  # do not wait for the peer's close_notify
                self._tls.unwrap()
            self._flush()

    def abortConnection(self) -> None:
        self.transport.abortConnection()

    @property
    def disconnecting(self) -> bool:
        return bool(self.transport.disconnecting)

    def getPeer(self) -> Any:
        return self.transport.getPeer()

    def getHost(self) -> Any:
        return self.transport.getHost()

    def getHandle(self) -> Any:
        return self.transport.getHandle()

    # -- IConsumer, IPushProducer ----------------------------------------------------------------------------------

    def registerProducer(self, producer: Any, streaming: bool) -> None:
        self.transport.registerProducer(producer, streaming)

    def unregisterProducer(self) -> None:
        self.transport.unregisterProducer()

    def pauseProducing(self) -> None:
        self.transport.pauseProducing()

    def resumeProducing(self) -> None:
        self.transport.resumeProducing()

    def stopProducing(self) -> None:
        self.transport.stopProducing()


classImplements(TLSTransport, ITransport, IConsumer, IPushProducer, IHalfCloseableProtocol)


def _closed(_size: int) -> bytes:
    return b""
