"""Replaces the responses to some successful creations with an error."""

from __future__ import annotations

import json
import os
from collections import Counter
from functools import cached_property
from random import Random
from typing import Any

from google.protobuf.empty_pb2 import Empty
from google.protobuf.unknown_fields import UnknownFieldSet

from pyetcd.envtest.run_directory import RunDirectory, RunSettings
from pyetcd.pb.nesting_limit import submessages
from pyetcd.testing.kubernetes.exploration.watch_stream import status_object
from pyetcd.testing.kubernetes.proxy.connection import Exchange, Response
from pyetcd.testing.kubernetes.proxy.encodings import PROTOBUF, parse_text, protobuf_field, read_metadata
from pyetcd.testing.kubernetes.proxy.request import Headers, Request

_OWNER_REFERENCES, _CONTROLLER = 13, 6  # These are field numbers of ObjectMeta and OwnerReference.
_STATUS = status_object(500, "InternalError") | {"message": "injected by pyetcd envtest --lost-responses"}
_FAILURE = Response(500, [(b"content-type", b"application/json")], json.dumps(_STATUS).encode())


class LostResponses:
    """Chooses by a creation's position among those of its resource, because names often differ between runs."""

    def __init__(self, settings: RunSettings, run: RunDirectory) -> None:
        self._settings = settings
        self._run = run
        self._creations = Counter[str]()

    @cached_property
    def _seed(self) -> str:
        """This is chosen at the first creation, so that a failed start does not change the later servers' seeds."""
        package = os.path.relpath(os.getcwd(), self._settings.working_directory)
        return f"{self._settings.seed}/{self._run.claim_name(package)}"

    def intercept(self, request: Request) -> Exchange:
        if not (self._settings.lost_share and request.is_write) or request.subresource or "dryRun" in request.query:
            return Exchange()
        request.replace_header(b"accept-encoding", b"identity")
        return _Write(self, request.resource)

    def respond(self, resource: str, response: Response) -> Response:
        if not has_controller(response.body):
            return response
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

    def on_headers(self, status: int, headers: Headers) -> bool:
        return status == 201  # Server-side apply can create an object too.

    def on_response(self, response: Response) -> Response:
        return self._losses.respond(self._resource, response)


def has_controller(body: bytes) -> bool:
    """Return whether an encoded object has an owner reference with ``controller: true``."""
    if body.startswith(PROTOBUF):
        owners = submessages(memoryview(protobuf_field(body.removeprefix(PROTOBUF), 2, 1)), _OWNER_REFERENCES)
        decoded: list[Any] = [UnknownFieldSet(Empty.FromString(bytes(each))) for each in owners]
        return any(field.field_number == _CONTROLLER and field.data for fields in decoded for field in fields)
    match parse_text(body):
        case {"metadata": {"ownerReferences": list(references)}}:
            return any(each.get("controller") for each in references)
    return False
