"""All proxies of a control plane, which share one thread."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager

from pyetcd.launch.kube_apiserver import KubeAPIServer
from pyetcd.testing.background_loop import BackgroundLoop
from pyetcd.testing.kubernetes.proxy.connection import Exchange
from pyetcd.testing.kubernetes.proxy.egress import EgressFilter
from pyetcd.testing.kubernetes.proxy.listener import APIProxy
from pyetcd.testing.kubernetes.proxy.request import CANNOT_CONFLICT, FROM_MANAGER, Request
from pyetcd.testing.kubernetes.webhooks import Webhooks


class Proxies:
    """Gives each kind of client its own port, because all clients have the same credentials."""

    def __init__(self, server: KubeAPIServer, webhooks: Webhooks) -> None:
        self._webhooks = webhooks
        self.test = APIProxy(server, "test", self._on_client_request)
        self.manager = APIProxy(server, "manager", self._on_manager_request)
        self.operator = APIProxy(server, "operator", self._on_operator_request)
        self.intercept_operator: Callable[[Request], Exchange] = lambda request: Exchange()
        self.egress = EgressFilter(server.folder)
        self._listeners = (self.test, self.manager, self.operator, self.egress)

    @contextmanager
    def running(self) -> Iterator[None]:
        """Listen during the block. The API server must have written its certificate."""

        async def listen() -> None:
            for each in self._listeners:
                each.listen(loop.reactor)

        async def close() -> None:
            for each in self._listeners:
                each.close()
            await asyncio.sleep(0.01)  # Twisted closes sockets in timers without a delay.

        with closing(BackgroundLoop("Kubernetes API proxy")) as loop:
            try:
                loop.run(listen())
                yield
            finally:
                loop.run(close())

    def _on_client_request(self, request: Request) -> Exchange:
        if request.is_write:
            request.body = self._webhooks._adapt_body(request.plural, request.body)
            if not request.can_conflict():
                request.replace_header(*CANNOT_CONFLICT)
        return Exchange()

    def _on_operator_request(self, request: Request) -> Exchange:
        self._on_client_request(request)
        return self.intercept_operator(request)

    def _on_manager_request(self, request: Request) -> Exchange:
        request.replace_header(*FROM_MANAGER)
        return Exchange()
