"""A local proxy to a TLS server, for connecting without certificate verification.

The gRPC client library cannot skip certificate verification. The client therefore connects to this proxy without TLS,
and the proxy opens the TLS connection with OpenSSL, which can skip verification.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory
from threading import Thread
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IAddress
from twisted.internet.protocol import Factory
from twisted.internet.threads import blockingCallFromThread
from twisted.protocols.portforward import Proxy, ProxyClient
from twisted.python.failure import Failure

from pyetcd.consensus.rafthttp.dialer import Dialer
from pyetcd.transport.net.reactor.reactor import LoopReactor
from pyetcd.transport.net.twisted_event_loop import Reactor

_CONNECT_TIMEOUT = 60.0
"""Connection timeout in seconds."""


class TLSTunnel:
    """Accepts local connections at ``address``, and forwards each connection to ``host:port`` over TLS.

    The tunnel runs on its own thread.
    """

    def __init__(self, host: str, port: int, context: ssl.SSLContext, failed: Callable[[Exception], object]) -> None:
        """Create the tunnel.

        ``failed`` is called on the tunnel's thread with the error of each failed connection attempt.
        """
        context.set_alpn_protocols(["h2"])
        self._directory = TemporaryDirectory(prefix="pyetcd-")  # not accessible to other users
        path = str(Path(self._directory.name) / "tls")
        self.address = f"unix:{path}"
        self._reactor: Reactor = LoopReactor()
        self._thread = Thread(target=self._reactor.run, args=(False,), daemon=True)
        self._thread.start()
        url = f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}"
        tunnel = _TunnelFactory(Dialer(self._reactor, _CONNECT_TIMEOUT, _UnverifiedContexts(context)), url, failed)
        blockingCallFromThread(self._reactor, self._reactor.listenUNIX, path, tunnel)  # type: ignore[arg-type]

    def close(self) -> None:
        """Stop the tunnel and drop any open connections."""
        self._reactor.callFromThread(self._reactor.stop)
        self._thread.join()
        self._reactor.close()
        self._directory.cleanup()


class _UnverifiedContexts:
    """Provides the same TLS context for every outgoing connection of a Dialer, and does not verify the server."""

    def __init__(self, context: ssl.SSLContext) -> None:
        self._context = context

    def current(self) -> ssl.SSLContext:
        return self._context

    def verify_server(self, _tls: ssl.SSLObject) -> None: ...


class _TunnelFactory(Factory):
    """A Twisted factory that forwards each accepted local connection to the server at ``url``."""

    noisy = False

    def __init__(self, dialer: Dialer, url: str, failed: Callable[[Exception], object]) -> None:
        self._dialer = dialer
        self._url = url
        self._failed = failed

    def buildProtocol(self, addr: IAddress | None) -> Any:
        return _ClientSide(self._connect)

    def _connect(self, client_side: _ClientSide) -> None:
        server_side = _ServerSide()
        server_side.setPeer(client_side)
        Deferred.fromCoroutine(self._dialer.connect(self._url, server_side)).addErrback(self._refuse, client_side)

    def _refuse(self, failure: Failure, client_side: _ClientSide) -> None:
        self._failed(failure.value)  # type: ignore[arg-type]
        client_side.transport.loseConnection()


class _End(Proxy):
    """One of the two connections of a tunnel.

    When this connection closes, the other connection is closed after it has sent all pending data.
    """

    transport: Any

    def connectionLost(self, reason: Any = None) -> None:
        if self.peer is not None:
            self.peer.transport.unregisterProducer()  # type: ignore[union-attr]
        super().connectionLost(reason)  # type: ignore[no-untyped-call]


class _ServerSide(_End, ProxyClient):
    """The encrypted connection to the server."""


class _ClientSide(_End):
    """The connection from the client. Reading is paused until the connection to the server is established."""

    def __init__(self, connect: Callable[[_ClientSide], object]) -> None:
        self._connect = connect

    def connectionMade(self) -> None:
        self.transport.pauseProducing()
        self._connect(self)
