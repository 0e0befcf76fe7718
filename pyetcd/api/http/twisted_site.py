"""Connects the HTTP router to twisted.web."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.internet.interfaces import IAddress
from twisted.internet.protocol import Factory
from twisted.web import http

from pyetcd.api.http.http1_connection import GatewayChannel
from pyetcd.api.http.request import GatewayRequest
from pyetcd.api.http.router import HTTPRouter
from pyetcd.transport.net.twisted_event_loop import Reactor

_HEADER_TIMEOUT = 300


class GatewayFactory(Factory):
    """Builds the Twisted protocol for each connection that does not use HTTP/2."""

    noisy = False

    def __init__(self, router: HTTPRouter, timeout: int | None = _HEADER_TIMEOUT, reactor: Reactor = None) -> None:
        """Create the factory. ``reactor`` schedules the connection timeouts, and defaults to the global reactor."""
        self.router = router
        self.reactor = reactor
        self.timeout = timeout

    def buildProtocol(self, addr: IAddress | None) -> GatewayChannel:
        channel = GatewayChannel(self.router)
        channel.requestFactory = GatewayRequest
        channel.timeOut = self.timeout
        channel.factory = self
        if self.reactor is not None:
            channel.callLater = self.reactor.callLater  # type: ignore[method-assign]
        return channel

    log: Callable[[Any, http.Request], None] = lambda self, request: None
    """Twisted's hook for the access log. The hook does nothing, because etcd has no access log."""
