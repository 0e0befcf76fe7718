"""The proxy that takes the API server's port, and injects the faults."""

from __future__ import annotations

import ssl
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any

from twisted.internet.error import CannotListenError

from pyetcd.envtest.api_server import APIServer
from pyetcd.envtest.delay_line import DelayLine
from pyetcd.envtest.duplicates.recorder import ObjectRecorder
from pyetcd.envtest.lag import Lag
from pyetcd.envtest.lost_responses import LostResponses
from pyetcd.envtest.run_directory import RunDirectory, RunSettings
from pyetcd.envtest.selection import Selection
from pyetcd.operations.logs.logger import Logger
from pyetcd.server.process.os_setup import raise_file_limit
from pyetcd.testing.background_loop import BackgroundLoop
from pyetcd.testing.kubernetes.proxy.connection import Exchange, Relay
from pyetcd.testing.kubernetes.proxy.listener import TLSProxy, serving_context
from pyetcd.testing.kubernetes.proxy.request import Request
from pyetcd.transport.net.tls_transport import TLSTransport


class FaultProxy(TLSProxy):
    def __init__(
        self, server: APIServer, lag: Lag | None, losses: LostResponses, recorder: ObjectRecorder | None
    ) -> None:
        super().__init__()
        self._server = server
        self._lag = lag
        self._losses = losses
        self._recorder = recorder
        self._identity = serving_context(server.certificate, server.key, server.client_authority)

    def listen(self, reactor: Any) -> None:
        self.reactor = reactor
        try:
            self._port = reactor.listenTCP(self._server.public_port, self, 1024, self._server.bind_address)
        except CannotListenError as error:
            raise OSError(str(error)) from None

    def _destination(self, certificate: Any) -> tuple[str, int, ssl.SSLContext]:
        subject = [each for part in certificate["subject"] for each in part] if certificate else []
        groups = [value for name, value in subject if name == "organizationName"]
        context = self._server.context_of(dict(subject).get("commonName", ""), groups)
        return self._server.host, self._server.port, context

    def _join(self, client: TLSTransport, server: TLSTransport, certificate: Any) -> None:
        line = DelayLine(self.reactor, client, server)

        def intercept(request: Request) -> Exchange:
            relay.client.transport = line
            line.seconds = 0.0
            if self._lag and request.verb == "watch" and request.plural:
                return self._lag.intercept(request, line)
            fault = self._losses.intercept(request)
            return self._recorder.intercept(request, fault) if self._recorder else fault

        relay = Relay(intercept)
        relay.attach(client, server)


@contextmanager
def running_proxy(server: APIServer, settings: RunSettings, run: RunDirectory) -> Iterator[None]:
    raise_file_limit(Logger())  # Each watch needs two sockets.
    with closing(BackgroundLoop("proxy")) as loop:
        selection, recorder = Selection(server, loop.reactor), None
        if settings.finds_duplicates:
            recorder = ObjectRecorder(run, server.folder.name, settings.current_package(), time.monotonic)
        lag = Lag(settings, run, selection, recorder) if settings.lag or recorder else None
        proxy = FaultProxy(server, lag, LostResponses(settings, run, selection), recorder)

        async def listen() -> None:
            proxy.listen(loop.reactor)

        loop.run(listen())
        try:
            yield
        finally:
            loop.reactor.callFromThread(proxy.close)
