"""Decides whether ``--only`` selects the resource of a request."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any

from twisted.internet.defer import Deferred

from pyetcd.envtest.api_server import APIServer
from pyetcd.testing.kubernetes.api_client import Resource
from pyetcd.testing.kubernetes.proxy.request import Request


class Selection:
    def __init__(self, server: APIServer, reactor: Any) -> None:
        self._server = server
        self._reactor = reactor
        self._resources: dict[tuple[str, str], Resource] = {}
        self._discovery = ThreadPoolExecutor(1, "discovery")

    def match(self, request: Request, names: Sequence[str], accept: Callable[[list[str]], None]) -> Deferred[None]:
        """Call ``accept`` on another thread with the ``names`` that mean the request's resource, and then fire."""
        done = Deferred[None]()
        lookup = self._discovery.submit(lambda: accept(list(filter(self._describe(request).has_name, names))))
        lookup.add_done_callback(lambda _: self._reactor.callFromThread(done.callback, None))
        return done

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
