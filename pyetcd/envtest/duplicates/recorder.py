"""Writes to the journal when objects with generated names are created and deleted, and when watches show that."""

from __future__ import annotations

import re
from collections.abc import Callable

from pyetcd.envtest.duplicates.history import Family
from pyetcd.envtest.duplicates.rule import Step
from pyetcd.envtest.objects import Owner, controller_of, has_dry_run, item_names
from pyetcd.envtest.run_directory import RunDirectory
from pyetcd.testing.kubernetes.exploration.watch_stream import WatchEvent
from pyetcd.testing.kubernetes.proxy.connection import Exchange, Response
from pyetcd.testing.kubernetes.proxy.encodings import read_metadata
from pyetcd.testing.kubernetes.proxy.request import Headers, Request

_EVENTS = ("events", "events.events.k8s.io")  # Each additional reconciliation can rightly report another Event.


class ObjectRecorder:
    """Observes one API server, and keeps nothing in memory."""

    def __init__(self, run: RunDirectory, server: str, package: str, clock: Callable[[], float]) -> None:
        self._run = run
        self._server = server
        self._package = package
        self._clock = clock

    def intercept(self, request: Request, fault: Exchange) -> Exchange:
        """Return an exchange that records a creation or deletion before ``fault`` gets the response."""
        if not request.namespace or request.resource in _EVENTS or "dryRun" in request.query:
            return fault
        match request.verb, request.subresource:
            case "create", "":
                note = self._note_creation
            case ("delete", "") | ("create", "eviction") if not has_dry_run(request.body):
                note = self._note_deletion
            case _:
                return fault
        request_readable_response(request)
        time = self._clock()  # The client has decided by now, so later events cannot have informed it.
        return _Write(lambda body: note(request, body, time), fault)

    def note_event(self, resource: str, event: WatchEvent, delay: float) -> None:
        if not event.metadata.get("generateName"):
            return
        member, now = (resource, event.metadata.get("namespace", ""), event.metadata["name"]), self._clock()
        if event.type == "ADDED" and delay:
            self._note(*member, Step.SHOWN, now + delay)
        elif event.type == "DELETED":
            self._note(*member, Step.DELETED, now)  # The garbage collector's requests bypass the proxy.
            self._note(*member, Step.HIDDEN, now + delay)

    def _note_creation(self, request: Request, body: bytes, time: float) -> None:
        metadata = read_metadata(body) or {}
        # A request can also have a name, as for the Pods of a StatefulSet. Its generateName then has no effect.
        if (prefix := metadata.get("generateName")) and metadata["name"].encode() not in request.body:
            owner = controller_of(body) or Owner()
            family = Family(self._server, self._package, request.resource, request.namespace, prefix, *owner)
            self._run.record("creation", (*family, metadata["name"], time))

    def _note_deletion(self, request: Request, body: bytes, time: float) -> None:
        for name in [request.name] if request.name else item_names(body):
            self._note(request.resource, request.namespace, name, Step.DELETED, time)

    def _note(self, resource: str, namespace: str, name: str, step: Step, time: float) -> None:
        self._run.record("step", (self._server, resource, namespace, name, step, time))


def request_readable_response(request: Request) -> None:
    """Ask for no compression, and for JSON instead of CBOR. client-go decodes a response by its content type."""
    request.replace_header(b"accept-encoding", b"identity")
    if b"cbor" in (accept := request.header(b"accept")):
        request.replace_header(b"accept", re.sub(rb"/cbor(-seq)?", b"/json", accept))


class _Write(Exchange):
    def __init__(self, note: Callable[[bytes], None], fault: Exchange) -> None:
        self.delay = fault.delay
        self._note = note
        self._fault = fault

    def on_headers(self, status: int, headers: Headers) -> bool:
        return True

    def on_response(self, response: Response) -> Response | None:
        if response.status < 300:
            self._note(response.body)
        is_wanted = self._fault.on_headers(response.status, response.headers)
        return self._fault.on_response(response) if is_wanted else response
