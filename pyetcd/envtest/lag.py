"""Selects the watches to delay, and counts their events."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any

from twisted.internet.defer import Deferred

from pyetcd.envtest.api_server import APIServer
from pyetcd.envtest.delay_line import DelayLine
from pyetcd.envtest.run_directory import RunDirectory, RunSettings
from pyetcd.testing.kubernetes.api_client import Resource
from pyetcd.testing.kubernetes.exploration.watch_stream import WatchStream
from pyetcd.testing.kubernetes.proxy.connection import Exchange
from pyetcd.testing.kubernetes.proxy.request import Headers, Request


class Lag:
    def __init__(self, server: APIServer, settings: RunSettings, run: RunDirectory, reactor: Any) -> None:
        self._server = server
        self._settings = settings
        self._run = run
        self._reactor = reactor
        self._resources: dict[tuple[str, str], Resource] = {}
        self._discovery = ThreadPoolExecutor(1, "discovery")

    def intercept(self, request: Request, line: DelayLine) -> Exchange:
        request.replace_header(b"accept-encoding", b"identity")
        watch = _Watch(request.resource, self._settings.lag, line, self._run)
        if self._settings.resources:
            selected = watch.delay = Deferred[None]()
            selection = self._discovery.submit(self._select, request, watch)
            selection.add_done_callback(lambda _: self._reactor.callFromThread(selected.callback, None))
        return watch

    def _select(self, request: Request, watch: _Watch) -> None:
        names = list(filter(self._describe(request).has_name, self._settings.resources))
        for name in names:
            self._run.record("matched", name)
        if not names:
            watch.seconds = 0.0

    def _describe(self, request: Request) -> Resource:
        """Look up the kind and the short names, so that ``--only`` accepts them too."""
        path = "/".join(request.path.split("/")[: 4 if request.group else 3])
        plain = Resource(request.group, path.rpartition("/")[2], request.plural, "", (), False, b"")
        if (path, request.plural) not in self._resources:
            with closing(self._server.connect()) as connection:
                listed = json.loads(connection.read(path) or "{}").get("resources") or ()
            for each in listed:
                aliases = (each["singularName"], *each.get("shortNames", ()))
                resource = plain._replace(plural=each["name"], kind=each["kind"], aliases=aliases)
                self._resources[path, resource.plural] = resource
        return self._resources.get((path, request.plural), plain)


class _Watch(Exchange):
    def __init__(self, resource: str, seconds: float, line: DelayLine, run: RunDirectory) -> None:
        self.seconds = seconds
        self._resource = resource
        self._line = line
        self._run = run
        self._stream: WatchStream | None = None

    def on_headers(self, status: int, headers: Headers) -> bool:
        media_type = dict(headers).get(b"content-type", b"")
        if status != 200:
            self.seconds = 0.0
        if self.seconds and (b"json" in media_type or b"protobuf" in media_type):
            self._stream = WatchStream(b"protobuf" in media_type)
        return False

    def on_data(self, data: bytes) -> bytes:
        self._line.seconds = self.seconds  # The headers have passed without a delay.
        if self._stream and (count := sum(event.type != "BOOKMARK" for event in self._stream.feed(data))):
            self._run.record("delayed", self._resource, count)
        return data
