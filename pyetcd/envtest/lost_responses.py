"""Replaces the responses to some successful creations with an error."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Sequence
from functools import cached_property
from random import Random

from pyetcd.envtest.objects import controller_of
from pyetcd.envtest.run_directory import RunDirectory, RunSettings
from pyetcd.envtest.selection import Selection
from pyetcd.testing.kubernetes.exploration.watch_stream import status_object
from pyetcd.testing.kubernetes.proxy.connection import Exchange, Response
from pyetcd.testing.kubernetes.proxy.encodings import read_metadata
from pyetcd.testing.kubernetes.proxy.request import Headers, Request

_STATUS = status_object(500, "InternalError") | {"message": "injected by pyetcd envtest --lost-responses"}
_FAILURE = Response(500, [(b"content-type", b"application/json")], json.dumps(_STATUS).encode())


class LostResponses:
    """Chooses by a creation's position among those of its resource, because names often differ between runs."""

    def __init__(self, settings: RunSettings, run: RunDirectory, selection: Selection) -> None:
        self._settings = settings
        self._run = run
        self._selection = selection
        self._creations = Counter[str]()

    @cached_property
    def _seed(self) -> str:
        """This is chosen at the first creation, so that a failed start does not change the later servers' seeds."""
        return f"{self._settings.seed}/{self._run.claim_name(self._settings.current_package())}"

    def intercept(self, request: Request) -> Exchange:
        if not (self._settings.lost_share and request.is_write) or request.subresource or "dryRun" in request.query:
            return Exchange()
        request.replace_header(b"accept-encoding", b"identity")
        write = _Write(self, request.resource)
        if self._settings.lost_resources:
            write.delay = self._selection.match(request, self._settings.lost_resources, write.select)
        return write

    def respond(self, resource: str, response: Response, names: Sequence[str] = ()) -> Response:
        """Return the response for the client. ``names`` are those of ``--only`` that mean ``resource``."""
        if not controller_of(response.body):
            return response
        self._run.record("eligible", resource)
        if self._settings.lost_resources and not names:
            return response
        for name in names:
            self._run.record("matched", name)
        self._creations[resource] += 1
        if Random(f"{self._seed}/{resource}/{self._creations[resource]}").random() >= self._settings.lost_share:
            return response
        metadata = read_metadata(response.body) or {}
        name = "/".join(filter(None, (metadata.get("namespace"), metadata.get("name"))))
        self._run.record("lost", f"create {resource} {name}")
        return _FAILURE


class _Write(Exchange):
    def __init__(self, losses: LostResponses, resource: str) -> None:
        self._losses = losses
        self._resource = resource
        self._names: list[str] = []

    def select(self, names: list[str]) -> None:
        self._names = names

    def on_headers(self, status: int, headers: Headers) -> bool:
        return status == 201  # Server-side apply can create an object too.

    def on_response(self, response: Response) -> Response:
        return self._losses.respond(self._resource, response, self._names)
