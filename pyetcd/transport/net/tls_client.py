"""The client side of a TLS handshake."""

from __future__ import annotations

import ssl
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.protocol import Protocol

from pyetcd.transport.net.disconnect_reason import describe_cause
from pyetcd.transport.net.tls_transport import TLSTransport


class ClientHandshake(Protocol):
    """The Twisted protocol that runs the client's TLS handshake and verifies the server with ``context``.

    After the handshake, a TLSTransport takes over the connection. The caller has to attach an application protocol to
    that TLSTransport. The Deferred ``done`` fires with the TLSTransport, or fails with an OSError.
    """

    transport: Any

    def __init__(self, context: ssl.SSLContext, server_name: str) -> None:
        self.done: Deferred[TLSTransport] = Deferred(lambda _: self.transport.abortConnection())
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=server_name or None)

    def connectionMade(self) -> None:
        self._step()

    def dataReceived(self, data: bytes) -> None:
        self._incoming.write(data)
        self._step()

    def connectionLost(self, reason: Any = None) -> None:
        self._fail(ConnectionError(describe_cause(reason) or "unexpected EOF"))

    def _step(self) -> None:
        try:
            self.tls.do_handshake()
        except ssl.SSLWantReadError:
            self._flush()
        except ssl.SSLError as error:
            self._flush()
            self._fail(error)
            self.transport.loseConnection()
        else:
            self._flush()
            self._switch_protocol()

    def _flush(self) -> None:
        data = self._outgoing.read()
        if data:
            self.transport.write(data)

    def _switch_protocol(self) -> None:
        above = TLSTransport(self.tls, self._incoming, self._outgoing)
        self.transport.protocol = above
        above.makeConnection(self.transport)  # type: ignore[no-untyped-call]
        self.done.callback(above)

    def _fail(self, error: OSError) -> None:
        if not self.done.called:
            self.done.errback(error)
