"""A TCP proxy between clients and etcd members that sends a copy of all traffic to the recorder process.

The proxy opens a separate connection to a member for each client connection. The proxy never parses or changes the
bytes. If one side stops accepting data, the proxy stops reading from the other side.
"""

from __future__ import annotations

import json
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from itertools import count
from time import monotonic
from typing import Any
from urllib.parse import urlsplit

from pyetcd.errors import sentence
from pyetcd.transport.net.address import format_address, set_tcp_options
from pyetcd.transport.net.tls_client import ClientHandshake
from pyetcd.transport.net.tls_transport import TLSTransport
from pyetcd.transport.tls.certificate_files import TLSError
from pyetcd.transport.tls.listener_policy import presented_chain
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.endpoints import TCP4ClientEndpoint, UNIXClientEndpoint, connectProtocol
from twisted.internet.error import ConnectError
from twisted.internet.interfaces import IHalfCloseableProtocol
from twisted.internet.protocol import Factory, Protocol
from zope.interface import classImplements

from .console_output import Warnings
from .proxy_addresses import Route
from .tls import Certificates, Handshake, Identity
from .traffic_tap import CONNECTED, DISCONNECTED, FROM_CLIENT, FROM_MEMBER, Tap

SETUP_SECONDS = 20.0
"""The time limit for both TLS handshakes and for connecting to the member."""


class Proxy:
    """A TCP proxy that accepts client connections on the listen address of every ``--route`` option."""

    def __init__(self, reactor: Any, certificates: Certificates, tap: Tap, warnings: Warnings) -> None:
        self.reactor = reactor
        self.certificates = certificates
        self.tap = tap
        self.warnings = warnings
        self.links: set[Link] = set()
        self.numbers = count(1)
        self._ports: list[Any] = []

    def listen(self, listening: socket.socket, route: Route) -> None:
        """Accept connections on the socket ``listening``, and forward them to the member that ``route`` names.

        The proxy uses a duplicate of the socket, so the caller can close the original.
        """
        factory = Factory.forProtocol(lambda: _Accepted(self, route))
        factory.noisy = False
        self._ports.append(self.reactor.adoptStreamPort(listening.fileno(), listening.family, factory))

    def close(self) -> None:
        """Stop listening, and close all connections."""
        for port in self._ports:
            port.stopListening()
        for link in list(self.links):
            link.abort()


class _Accepted(Protocol):
    """A temporary Twisted protocol that creates a Link to forward a newly accepted client connection."""

    def __init__(self, proxy: Proxy, route: Route) -> None:
        self._proxy = proxy
        self._route = route

    def connectionMade(self) -> None:
        Link(self._proxy, self._route, self.transport).start()


class Link:
    """A pair of connections: one from a client to the proxy, and one from the proxy to the member for that client."""

    def __init__(self, proxy: Proxy, route: Route, transport: Any) -> None:
        self._proxy = proxy
        self._route = route
        self._number = next(proxy.numbers)
        self._transports = [transport]
        self._address = format_address(transport.getPeer())
        self._client = _Side(proxy.tap, self._number, FROM_CLIENT, self._side_closed)
        self._member = _Side(proxy.tap, self._number, FROM_MEMBER, self._side_closed)

    def start(self) -> None:
        self._proxy.links.add(self)
        setup = Deferred.fromCoroutine(self._set_up())
        setup.addTimeout(SETUP_SECONDS, self._proxy.reactor)
        setup.addErrback(self._set_up_failed)

    def abort(self) -> None:
        self._proxy.links.discard(self)
        for transport in self._transports:
            if not transport.disconnected:
                transport.abortConnection()

    async def _set_up(self) -> None:
        identity, protocol = self._proxy.certificates.anonymous, None
        _tune(self._transports[0])
        if not self._route.is_secure:
            _attach(self._transports[0], self._client)
        else:
            try:
                identity, protocol = await self._accept_tls()
            except (ssl.SSLError, TLSError) as problem:
                self._proxy.warnings.warn(f"rejected a TLS client: {problem}", client=self._address)
                self._proxy.links.discard(self)
                self._transports[0].loseConnection()
                return
            except (ConnectionAbortedError, CancelledError):  # A health check or a port scan sends no handshake.
                self.abort()
                return
        await self._connect(identity, protocol)
        if self._client.is_closed or self._member.is_closed or self not in self._proxy.links:
            self.abort()
            return
        origin = {"client": self._address, "member": self._route.member.target, "user": identity.common_name}
        self._proxy.tap.copy(CONNECTED, self._number, monotonic(), json.dumps(origin).encode())
        self._client.forward_to(self._member)
        self._member.forward_to(self._client)

    async def _accept_tls(self) -> tuple[Identity, str | None]:
        """Complete the TLS handshake with the client, and return ``(identity, alpn_protocol)``.

        ``identity`` is the certificate that the proxy must present to the member on behalf of this client.
        """
        certificates = self._proxy.certificates
        handshake = Handshake(certificates.server_context())
        _attach(self._transports[0], handshake)
        secure = await handshake.done
        der = handshake.tls.getpeercert(binary_form=True)
        chain = presented_chain(handshake.tls, der) if der else []
        identity = certificates.identity_for(der, member_uses_tls=self._route.member.secure, chain=chain)
        secure.attach_protocol(self._client)
        return identity, handshake.tls.selected_alpn_protocol()

    async def _connect(self, identity: Identity, protocol: str | None) -> None:
        member, reactor = self._route.member, self._proxy.reactor
        endpoint: Any
        if member.target.startswith("unix:"):
            host, endpoint = "localhost", UNIXClientEndpoint(reactor, member.target.removeprefix("unix:"))
        else:
            url = urlsplit(f"//{member.target}")
            host = url.hostname or ""
            endpoint = TCP4ClientEndpoint(reactor, host, url.port or 443)  # This reactor also connects over IPv6.
        first: Any = self._member
        if member.secure:
            context = identity.contexts.current()
            context.set_alpn_protocols([protocol or "http/1.1"])
            first = ClientHandshake(context, member.server_name or host)
        transport = (await connectProtocol(endpoint, Protocol())).transport
        self._transports.append(transport)
        _tune(transport)
        _attach(transport, first)
        if member.secure:
            secure: TLSTransport = await first.done
            secure.attach_protocol(self._member)

    def _set_up_failed(self, failure: Any) -> None:
        problem = failure.value
        cause = problem.__cause__ if isinstance(problem, ConnectError) and problem.__cause__ else problem
        self._proxy.warnings.warn(f"cannot forward connections to {self._route.member_url}: {sentence(cause)}")
        self.abort()

    def _side_closed(self) -> None:
        if self._client.is_closed and self._member.is_closed:
            self._proxy.links.discard(self)
            self._proxy.tap.copy(DISCONNECTED, self._number, monotonic())


class _Side(Protocol):
    """The Twisted protocol for one of the proxy's two connections: to the client or to the etcd member.

    Received data is forwarded to the other connection. Reading is paused until that connection is established.
    """

    transport: Any

    def __init__(self, tap: Tap, number: int, kind: int, on_closed: Callable[[], None]) -> None:
        self.is_closed = False
        self._copy = tap.copy
        self._number = number
        self._kind = kind
        self._on_closed = on_closed
        self._other: Any = None  # the transport of the other side
        self._early: list[bytes] = []
        self._has_ended = False

    def connectionMade(self) -> None:
        self.transport.pauseProducing()

    def forward_to(self, other: _Side) -> None:
        self._other = other.transport
        self.transport.resumeProducing()
        self._other.registerProducer(self.transport, True)
        while self._early:
            self.dataReceived(self._early.pop(0))
        if self._has_ended:
            self._forward_end()

    def dataReceived(self, data: bytes) -> None:
        if self._other is None:
            self._early.append(data)
            return
        now = monotonic()
        self._other.write(data)
        self._copy(self._kind, self._number, now, data)

    def readConnectionLost(self) -> None:
        if not self._has_ended:
            self._has_ended = True
            if self._other is not None:
                self._forward_end()

    def _forward_end(self) -> None:
        """Handle EOF from either the client or the etcd member on a proxied connection.

        If the client has finished sending, half-close the member's connection, so that the client can still receive its
        response. If the member has finished sending, close the connection, because members never half-close.
        """
        if self._kind == FROM_CLIENT:
            self._other.loseWriteConnection()
        else:
            _close(self.transport)

    def writeConnectionLost(self) -> None: ...

    def connectionLost(self, reason: Any = None) -> None:
        self.is_closed = True
        if self._other is not None:
            _close(self._other)
        self._on_closed()


classImplements(_Side, IHalfCloseableProtocol)


def _attach(transport: Any, protocol: Protocol) -> None:
    transport.protocol = protocol
    protocol.makeConnection(transport)


def _close(transport: Any) -> None:
    """Close a connection after its buffered data is sent."""
    transport.loseConnection()
    transport.unregisterProducer()


def _tune(transport: Any) -> None:
    with suppress(OSError):  # The peer may have disconnected already.
        set_tcp_options(transport.getHandle())
