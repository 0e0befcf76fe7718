"""A client for the Kubernetes API server.

The client sends JSON over HTTPS, and uses one connection per thread. It returns each watch as an iterator.
"""

from __future__ import annotations

import json
import threading
from collections.abc import Iterator
from contextlib import closing, suppress
from http.client import HTTPException
from typing import Any
from urllib.parse import urlencode

from pyetcd.launch.kube_apiserver import KubeAPIServer
from pyetcd.launch.kube_connection import AdminConnection

Json = dict[str, Any]
TIMEOUT_SECONDS = 60.0
NO_RESPONSE = 0
MERGE_PATCH = "application/merge-patch+json"
APPLY_PATCH = "application/apply-patch+yaml"
_HEADERS = {"Accept": "application/json"}


class Api:
    """A client that acts as the administrator of ``server``. It repeats no request, so that every failure is seen."""

    def __init__(self, server: KubeAPIServer) -> None:
        self._server = server
        self._local = threading.local()

    def call(
        self, method: str, path: str, body: Json | None = None, content_type: str = "application/json", /, **query: str
    ) -> tuple[int, Json]:
        """Return the HTTP status and the decoded body, or ``NO_RESPONSE`` and ``{}`` if the connection failed."""
        headers = _HEADERS if body is None else _HEADERS | {"Content-Type": content_type}
        encoded = None if body is None else json.dumps(body).encode()
        try:
            status, text = self._connection().exchange(method, _target(path, query), headers, encoded)
        except (OSError, HTTPException):
            return NO_RESPONSE, {}
        return status, _decoded(text)

    def get(self, path: str, **query: str) -> Json:
        """Send a GET request, and return the body of the response.

        Raises RequestRejected if there is no response, or if the HTTP status is not 2xx.
        """
        return self._call_or_raise("GET", path, None, **query)

    def create(self, path: str, body: Json) -> Json:
        return self._call_or_raise("POST", path, body)

    def _call_or_raise(self, method: str, path: str, body: Json | None, **query: str) -> Json:
        status, response = self.call(method, path, body, **query)
        if not 200 <= status < 300:
            raise RequestRejected(f"{method} {path} failed with status {status}: {response.get('message', '')}")
        return response

    def watch(self, path: str, seconds: int, **query: str) -> Iterator[Json]:
        """Yield events until the server ends the watch after ``seconds``, or until the connection fails."""
        query = {"watch": "true", "timeoutSeconds": str(seconds), "allowWatchBookmarks": "true", **query}
        with closing(self._server._connect(seconds + 30.0)) as connection, suppress(OSError, HTTPException):
            yield from map(json.loads, connection.open("GET", _target(path, query), _HEADERS))

    def disconnect(self) -> None:
        """Close the calling thread's connection, so that its next request reconnects."""
        if connection := getattr(self._local, "connection", None):
            connection.close()

    def _connection(self) -> AdminConnection:
        connection: AdminConnection | None = getattr(self._local, "connection", None)
        if connection is None:
            connection = self._local.connection = self._server._connect(TIMEOUT_SECONDS)
        return connection


class RequestRejected(RuntimeError):
    """The API server rejected a request that the scenario expects to succeed."""


def _target(path: str, query: dict[str, str]) -> str:
    return f"{path}?{urlencode(query)}" if query else path


def _decoded(text: bytes) -> Json:
    try:
        decoded = json.loads(text)
    except ValueError:
        return {"text": text.decode(errors="replace")}
    return decoded if isinstance(decoded, dict) else {"text": text.decode()}
