"""Lazy imports run on a thread, because an import on the event loop would delay heartbeats."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Sequence
from importlib.abc import MetaPathFinder
from urllib.request import urlopen

import pytest
from twisted.internet.defer import gatherResults
from twisted.internet.threads import deferToThreadPool

from pyetcd.transport.net.reactor.reactor import LoopReactor
from tests.server.many_servers import new_server
from tests.transport.net.on_reactor import run

METRICS = "pyetcd.server.ports.metrics_endpoint"


class Watch(MetaPathFinder):
    """Records for each import of ``module`` whether the import blocks an event loop."""

    def __init__(self, module: str) -> None:
        self.module = module
        self.on_loop: list[bool] = []

    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> None:
        if name == self.module:
            self.on_loop.append(asyncio._get_running_loop() is not None)


def test_metrics_library_is_imported_outside_the_event_loop_thread(monkeypatch: pytest.MonkeyPatch) -> None:
    watch = Watch(METRICS)
    monkeypatch.delitem(sys.modules, METRICS, raising=False)
    monkeypatch.setattr(sys, "meta_path", [watch, *sys.meta_path])

    async def live(reactor: LoopReactor) -> None:
        server = new_server(reactor, "memory", "m")
        await server.start()
        server.serve()
        url = f"http://{server.addresses[0]}/metrics"
        for answer in await gatherResults(
            [deferToThreadPool(reactor, reactor.getThreadPool(), scraped, url) for _ in range(2)]
        ):
            assert b"etcd_server_has_leader 1" in answer
        await server.stop()

    run(live)
    assert watch.on_loop == [False]


def scraped(url: str) -> bytes:
    with urlopen(url, timeout=60) as answer:
        text: bytes = answer.read()
    return text
