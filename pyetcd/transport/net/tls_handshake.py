"""The server side of a TLS handshake, including the checks of the client's certificate after the handshake.

No OpenSSL state is allocated until the client's first TLS record arrives. A client that connects and sends nothing
therefore costs only a socket and a timer.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable
from typing import Any, Final

from twisted.internet.interfaces import IHalfCloseableProtocol
from twisted.internet.protocol import Protocol
from zope.interface import classImplements

from pyetcd.transport.net.address import address_host, format_address
from pyetcd.transport.net.disconnect_reason import describe_cause
from pyetcd.transport.net.http2_session import Session
from pyetcd.transport.net.server_port import Port, TLSOptions
from pyetcd.transport.net.tls_transport import TLSTransport
from pyetcd.transport.tls.cipher_suites import forbidden_for_http2
from pyetcd.transport.tls.client_hello import ClientHello, hello_size, looks_like_tls, read_hello
from pyetcd.transport.tls.client_identity import SecurePeer
from pyetcd.transport.tls.go_errors import EOF, NOT_TLS, handshake_error
from pyetcd.transport.tls.listener_policy import ClientRejected, Rejection

HANDSHAKE_TIMEOUT: Final = 10.0
"""Seconds from the first byte, or from accepting the connection, to the end of the handshake (etcd's limit)."""

_MAX_BUFFERED_BYTES: Final = 256 * 1024
"""The maximum bytes buffered during a handshake, enough for the longest chain and the first requests."""


class ServerHandshake(Protocol):
    """The Twisted protocol that runs the server's TLS handshake.

    Once the client is accepted, a TLSTransport takes over the connection.
    """

    transport: Any

    def __init__(self, port: Port, tls_options: TLSOptions) -> None:
        self._port = port
        self._tls_options = tls_options
        self._policy = tls_options.policy
        self._first = b""
        self._server_name = ""
        self._tls: ssl.SSLObject | None = None
        self._handshaken = False
        self._stepping = False
        self._paused = False
        self._done = False
        self._cancel_timeout: Callable[[], None] = lambda: None
        self._cancel_check: Callable[[], None] | None = None

    # -- the transport calls these ---------------------------------------------------------------------------------

    def connectionMade(self) -> None:
        self._port.others.add(self)
        self._cancel_timeout = self._port.loop.later(HANDSHAKE_TIMEOUT, self._expired)

    def dataReceived(self, data: bytes) -> None:
        if self._done:
            return
        if self._tls is None:
            self._first += data
            self._read_hello()
        else:
            self._incoming.write(data)
            self._pause(self._incoming.pending > _MAX_BUFFERED_BYTES)
            self._step_soon()

    def readConnectionLost(self) -> None:
        self._reject(EOF)
        self.transport.loseConnection()

    def writeConnectionLost(self) -> None: ...

    def connectionLost(self, reason: Any = None) -> None:
        self._cancel_timeout()
        cause = describe_cause(reason)
        self._reject(f"read {self._endpoints()}: read: {cause}" if cause else EOF)
        self._done = True
        self._tls = None
        if self._cancel_check is not None:
            self._cancel_check()
        self._port.remove_other(self)

    def shut_down(self) -> None:
        """Abort the connection if it is still in its handshake.

        After the handshake, the negotiated application protocol is responsible for shutting down the connection.
        """
        self.abort()

    def abort(self) -> None:
        self._done = True
        self.transport.abortConnection()

    # -- the handshake ---------------------------------------------------------------------------------------------

    def _read_hello(self) -> None:
        """Parse the client's ClientHello message and begin the handshake, once the first TLS record is complete.

        This class parses the message itself, because OpenSSL does not expose the message's contents.
        """
        first = self._first
        if not looks_like_tls(first):
            self._reject(NOT_TLS)
            self.transport.loseConnection()
            return
        size = hello_size(first)
        if size is not None and len(first) >= size:
            self._begin(read_hello(first))

    def _begin(self, hello: ClientHello) -> None:
        try:
            context = self._policy.select_context(hello)
        except ClientRejected as refusal:
            self._reject(str(refusal))
            self.transport.write(b"\x15\x03\x03\x00\x02\x02" + bytes((refusal.alert or 80,)))
            self.transport.loseConnection()
            return
        self._server_name = hello.server_name  # as in Go, later log messages include the name
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._incoming.write(self._first)
        self._first = b""
        self._step_soon()

    def _step_soon(self) -> None:
        if not self._stepping and not self._handshaken:
            self._stepping = True
            self._tls_options.handshakes.soon(self._step)

    def _step(self) -> None:
        self._stepping = False
        tls = self._tls
        if tls is None or self._done or self.transport.disconnecting:
            return
        try:
            tls.do_handshake()
        except ssl.SSLWantReadError:
            self._flush()
            self._pause(False)
        except ssl.SSLError as error:
            self._flush()
            self._reject(handshake_error(error))
            self.transport.loseConnection()
        else:
            self._flush()
            self._handshaken = True
            address = address_host(self.transport.getPeer())
            self._cancel_check = self._policy.check_client(tls, address, self._client_checked)

    def _flush(self) -> None:
        data = self._outgoing.read()
        if data:
            self.transport.write(data)

    def _pause(self, paused: bool) -> None:
        """Pause reading from the socket if ``paused`` is true, and otherwise resume reading.

        Pausing limits how much data a client can make the server buffer before the handshake is complete.
        """
        if paused != self._paused:
            self._paused = paused
            (self.transport.pauseProducing if paused else self.transport.resumeProducing)()

    # -- completion ------------------------------------------------------------------------------------------------

    def _client_checked(self, result: Any) -> None:
        if self._done or self.transport.disconnecting:
            return
        if isinstance(result, Exception):
            self._reject(str(result), getattr(result, "certificate", None))
            self._switch_protocol(None)
            return
        name = None if result is None else result.common_name
        self._switch_protocol(self._create_protocol(SecurePeer(format_address(self.transport.getPeer()), name)))

    def _create_protocol(self, peer: SecurePeer) -> Protocol | None:
        """Create the Twisted protocol for HTTP/2 or HTTP/1.1, whichever the TLS handshake has negotiated.

        Return None if the port does not serve that protocol, or if HTTP/2 forbids the negotiated cipher.
        """
        tls, new_connection = self._tls, self._tls_options.new_connection
        assert tls is not None
        if tls.selected_alpn_protocol() != "h2" or new_connection is None:
            return self._port.new_http(self.transport, peer)
        cipher = tls.cipher()
        if forbidden_for_http2(tls.version(), cipher[0] if cipher else ""):
            return None
        return Session(self._port, peer, new_connection)

    def _switch_protocol(self, successor: Protocol | None) -> None:
        """Hand the TLS connection to the protocol ``successor``.

        If ``successor`` is None, close the connection.
        """
        tls = self._tls
        assert tls is not None
        self._done = True
        self._cancel_timeout()
        self._port.others.discard(self)
        self._pause(False)
        above = TLSTransport(tls, self._incoming, self._outgoing)
        self.transport.protocol = above
        above.makeConnection(self.transport)  # type: ignore[no-untyped-call]
        if successor is None:
            above.loseConnection()
            return
        above.attach_protocol(successor)
        if self._port.stopping and isinstance(successor, Session):
            successor.shut_down()

    def _expired(self) -> None:
        self._reject(f"read {self._endpoints()}: i/o timeout")
        self.transport.abortConnection()

    def _reject(self, error: str, certificate: Any = None) -> None:
        """Report, at most once, that this client was rejected and why."""
        if self._done:
            return
        self._done = True
        remote = format_address(self.transport.getPeer())
        self._policy.rejected(Rejection(remote, self._server_name, certificate, error, error == EOF))

    def _endpoints(self) -> str:
        own, other = map(format_address, (self.transport.getHost(), self.transport.getPeer()))
        return f"tcp {own}->{other}"


classImplements(ServerHandshake, IHalfCloseableProtocol)
