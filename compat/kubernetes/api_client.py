"""A client for the Kubernetes API server.

The client sends JSON over HTTPS, and uses one connection per thread. It returns each watch as an iterator.
"""

from __future__ import annotations

import http.client
import json
import ssl
import threading
from collections.abc import Iterator
from typing import Any
from urllib.parse import urlencode

Json = dict[str, Any]
TIMEOUT_SECONDS = 60.0
NO_RESPONSE = 0
MERGE_PATCH = "application/merge-patch+json"
APPLY_PATCH = "application/apply-patch+yaml"


class Api:
    """An HTTPS client for the Kubernetes API server, authenticated as an administrator.

    ``token`` is a bearer token with all permissions. ``ca_file`` is the path of the certificate to trust.
    """

    def __init__(self, port: int, token: str, ca_file: str) -> None:
        self.port, self.token = port, token
        self._context = ssl.create_default_context(cafile=ca_file)
        self._local = threading.local()

    def call(
        self, method: str, path: str, body: Json | None = None, content_type: str = "application/json", /, **query: str
    ) -> tuple[int, Json]:
        """Return the HTTP status and the decoded body, or ``NO_RESPONSE`` and ``{}`` if the connection failed."""
        try:
            response = self._send(self._connection(), method, _target(path, query), body, content_type)
            text = response.read()
        except (OSError, http.client.HTTPException):
            self.disconnect()
            return NO_RESPONSE, {}
        return response.status, _decoded(text)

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
        connection = self._dial(seconds + 30.0)
        try:
            response = self._send(connection, "GET", _target(path, query), None, "")
            for line in response:
                yield json.loads(line)
        except (OSError, http.client.HTTPException):
            return
        finally:
            connection.close()

    def disconnect(self) -> None:
        """Close the calling thread's connection, so that its next request reconnects."""
        if connection := getattr(self._local, "connection", None):
            connection.close()
            self._local.connection = None

    def _connection(self) -> http.client.HTTPSConnection:
        connection: http.client.HTTPSConnection | None = getattr(self._local, "connection", None)
        if connection is None:
            connection = self._local.connection = self._dial(TIMEOUT_SECONDS)
        return connection

    def _dial(self, timeout: float) -> http.client.HTTPSConnection:
        return http.client.HTTPSConnection("127.0.0.1", self.port, timeout=timeout, context=self._context)

    def _send(
        self, connection: http.client.HTTPSConnection, method: str, target: str, body: Json | None, content_type: str
    ) -> http.client.HTTPResponse:
        headers = {"Authorization": f"Bearer {self.token}", "Accept": "application/json"}
        if body is not None:
            headers["Content-Type"] = content_type
        connection.request(method, target, json.dumps(body) if body is not None else None, headers)
        return connection.getresponse()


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
