"""A loopback port in front of the API server.

The port presents the API server's certificate, and the API server authenticates tokens. TLS cannot relay a client
certificate, so the port verifies it with ``--client-ca-file``, and impersonates its user.
The port offers HTTP/1.1, to which HTTP/2 clients fall back during the TLS handshake.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.endpoints import TCP4ClientEndpoint, connectProtocol
from twisted.internet.error import ConnectError, ConnectingCancelledError
from twisted.internet.protocol import Factory, Protocol

from pyetcd.launch.kube_apiserver import KubeAPIServer, parse_flags
from pyetcd.launch.ports import free_port
from pyetcd.testing.kubernetes.proxy.connection import Exchange, Relay, Response
from pyetcd.testing.kubernetes.proxy.request import Request
from pyetcd.transport.net.tls_client import ClientHandshake
from pyetcd.transport.net.tls_transport import TLSTransport


class Listener(Factory):
    """A port that keeps track of its sockets. Call its methods on the reactor's thread."""

    noisy = False

    def __init__(self) -> None:
        self.reactor: Any = None
        self._port: Any = None
        self._transports: list[Any] = []
        self._is_frozen = False

    def listen(self, reactor: Any) -> None:
        raise NotImplementedError

    def track(self, transport: Any) -> None:
        self._transports = [*(each for each in self._transports if each.connected), transport]
        if self._is_frozen:
            transport.stopReading()

    def freeze(self) -> None:
        """Stop reading from current and new sockets until ``disconnect_all``."""
        self._is_frozen = True
        for each in self._transports:
            if each.connected:
                each.stopReading()

    def has_connections(self) -> bool:
        return any(each.connected for each in self._transports)

    def disconnect_all(self) -> None:
        self._is_frozen = False
        transports, self._transports = self._transports, []
        for each in transports:
            each.abortConnection()

    def close(self) -> None:
        if self._port is not None:
            self._port.stopListening()
        self.disconnect_all()


def serving_context(certificate: Path, key: Path, client_authority: str) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    context.set_alpn_protocols(["http/1.1"])
    if client_authority:
        context.load_verify_locations(client_authority)
        context.verify_mode = ssl.CERT_OPTIONAL
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    return context


class TLSProxy(Listener):
    """Opens one connection to the API server for each client. While ``is_accepting`` is false, it rejects clients."""

    is_accepting = True
    _identity: ssl.SSLContext

    def buildProtocol(self, addr: Any) -> Protocol:
        return _Handshake(self, self._identity)

    async def relay(self, client: TLSTransport, certificate: Any) -> None:
        try:
            host, port, context = self._destination(certificate)
            handshake = ClientHandshake(context, host)
            await connectProtocol(TCP4ClientEndpoint(self.reactor, host, port), handshake)
            self.track(handshake.transport)
            server = await handshake.done
        except (OSError, ConnectError, CancelledError, ConnectingCancelledError):
            client.abortConnection()
            return
        if client.transport.connected:
            self._join(client, server, certificate)
        else:
            server.abortConnection()

    def _destination(self, certificate: Any) -> tuple[str, int, ssl.SSLContext]:
        """Return the API server's host and port, and the TLS settings for the client that has ``certificate``."""
        raise NotImplementedError

    def _join(self, client: TLSTransport, server: TLSTransport, certificate: Any) -> None:
        raise NotImplementedError


class APIProxy(TLSProxy):
    """Passes each request to ``intercept``, which can change it.

    Attributes:
        kubeconfig: The administrator's kubeconfig file for this port.
    """

    def __init__(self, server: KubeAPIServer, name: str, intercept: Callable[[Request], Exchange]) -> None:
        super().__init__()
        self._server, self._intercept, self._number = server, intercept, free_port()
        self.url = f"https://127.0.0.1:{self._number}"
        self.kubeconfig = server._write_kubeconfig(f"{name}.kubeconfig", self.url)

    def listen(self, reactor: Any) -> None:
        self._trust = self._server._client_context()
        authority = parse_flags(self._server.flags).get("--client-ca-file", [""])[-1]
        self._identity = serving_context(self._server.certificate, self._server._key, authority)
        self.reactor, self._port = reactor, reactor.listenTCP(self._number, self, 1024, "127.0.0.1")

    def _destination(self, certificate: Any) -> tuple[str, int, ssl.SSLContext]:
        return "127.0.0.1", self._server.port, self._trust

    def _join(self, client: TLSTransport, server: TLSTransport, certificate: Any) -> None:
        client.registerProducer(server, True)
        Relay(partial(self._impersonate, certificate) if certificate else self._intercept).attach(client, server)

    def _impersonate(self, certificate: Any, request: Request) -> Exchange:
        subject = [(name, value.encode()) for part in certificate["subject"] for name, value in part]
        if user := dict(subject).get("commonName"):
            if not user.strip() or any(name.startswith(b"impersonate-") for name, _ in request.headers):
                return _RefusedImpersonation()  # The request would get the administrator's permissions.
            request.replace_header(b"authorization", f"Bearer {self._server.token}".encode())
            request.replace_header(b"impersonate-user", user)
            request.headers += [(b"impersonate-group", value) for name, value in subject if name == "organizationName"]
        return self._intercept(request)


class _RefusedImpersonation(Exchange):
    def on_request(self) -> Response:
        return Response(403, [], b"a client certificate cannot impersonate through the proxy. Use control_plane.url")


class _Handshake(Protocol):
    transport: Any

    def __init__(self, proxy: TLSProxy, context: ssl.SSLContext) -> None:
        self._proxy = proxy
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)

    def connectionMade(self) -> None:
        self._proxy.track(self.transport)
        if not self._proxy.is_accepting:
            self.transport.abortConnection()

    def dataReceived(self, data: bytes) -> None:
        self._incoming.write(data)
        try:
            self._tls.do_handshake()
        except ssl.SSLError as error:
            self.transport.write(self._outgoing.read())
            if not isinstance(error, ssl.SSLWantReadError):
                self.transport.loseConnection()
            return
        self.transport.write(self._outgoing.read())
        secure = self.transport.protocol = TLSTransport(self._tls, self._incoming, self._outgoing)
        secure.makeConnection(self.transport)  # type: ignore[no-untyped-call]
        secure.pauseProducing()  # until the API server is connected
        Deferred.fromCoroutine(self._proxy.relay(secure, self._tls.getpeercert()))
