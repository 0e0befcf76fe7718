"""Keeps the API server from connecting to Services, Pods and nodes, whose addresses can belong to real hosts."""

from __future__ import annotations

import json
import re
from contextlib import suppress
from pathlib import Path
from typing import Any

from twisted.internet.endpoints import TCP4ClientEndpoint, connectProtocol
from twisted.internet.error import CannotListenError
from twisted.internet.protocol import Protocol

from pyetcd.testing.kubernetes.proxy.listener import Listener

_LOCAL = re.compile(rb"CONNECT (?:localhost|127\.0\.0\.1):(\d{1,5}) ")


class EgressFilter(Listener):
    """The HTTP CONNECT proxy for the API server's cluster traffic. It connects only to localhost.

    An aggregated API under test is registered with an ExternalName Service for localhost.
    """

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.socket, self.config_file = str(folder / "egress"), folder / "egress.json"
        connection = {"proxyProtocol": "HTTPConnect", "transport": {"uds": {"udsName": self.socket}}}
        config = {
            "apiVersion": "apiserver.k8s.io/v1beta1",
            "kind": "EgressSelectorConfiguration",
            "egressSelections": [{"name": "cluster", "connection": connection}],
        }
        self.config_file.write_text(json.dumps(config))

    def listen(self, reactor: Any) -> None:
        with suppress(CannotListenError):  # If the path is too long for a socket, localhost is blocked too.
            self.reactor, self._port = reactor, reactor.listenUNIX(self.socket, self, mode=0o600)

    def buildProtocol(self, addr: Any) -> Protocol:
        return _TunnelEnd(self)


class _TunnelEnd(Protocol):
    transport: Any

    def __init__(self, listener: Listener, peer: _TunnelEnd | None = None) -> None:
        self._listener, self._peer, self._head = listener, peer, b""

    def connectionMade(self) -> None:
        self._listener.track(self.transport)
        if self._peer is not None:
            self._peer._peer = self
            self._peer.transport.write(b"HTTP/1.1 200 OK\r\n\r\n")

    def dataReceived(self, data: bytes) -> None:
        if self._peer is not None:
            self._peer.transport.write(data)
            return
        self._head += data
        if not self._head.endswith(b"\r\n\r\n"):
            return
        if local := _LOCAL.match(self._head):
            endpoint = TCP4ClientEndpoint(self._listener.reactor, "127.0.0.1", int(local[1]))
            connecting = connectProtocol(endpoint, _TunnelEnd(self._listener, self))
            connecting.addErrback(lambda _: self._refuse(b"502 connection refused"))
        else:
            self._refuse(b"403 a test control plane connects only to localhost")

    def _refuse(self, status: bytes) -> None:
        self.transport.write(b"HTTP/1.1 %s\r\nContent-Length: 0\r\n\r\n" % status)
        self.transport.loseConnection()

    def connectionLost(self, reason: Any = None) -> None:
        if self._peer is not None:
            self._peer.transport.loseConnection()
