"""The requests and watches of the simulated nodes. Like the controller manager's, they never get a fault."""

import json
import socket
from collections.abc import Callable
from contextlib import closing, suppress
from http.client import HTTPException
from threading import Event, Thread
from typing import Any

from pyetcd.launch.kube_apiserver import KubeAPIServer
from pyetcd.testing.kubernetes.api_client import WAIT_SECONDS
from pyetcd.testing.kubernetes.nodes.step import Json
from pyetcd.testing.kubernetes.proxy.request import FROM_MANAGER

RETRY_SECONDS = 0.2
_ONLY_METADATA = "application/json;as=PartialObjectMetadata{};g=meta.k8s.io;v=v1"
_HEADERS = {"User-Agent": "kubelet", FROM_MANAGER[0].decode(): FROM_MANAGER[1].decode()}


class RequestFailed(OSError):
    """The API server was unreachable or rejected a request."""


def path_of(plural: str, found: Json) -> str:
    metadata = found["metadata"]
    scope = f"/namespaces/{metadata['namespace']}" if "namespace" in metadata else ""
    return f"/api/v1{scope}/{plural}/{metadata['name']}"


class Connection:
    """One connection, for one thread at a time."""

    def __init__(self, server: KubeAPIServer) -> None:
        self._connection = server._connect(WAIT_SECONDS)
        self.close = self._connection.close

    def send(self, method: str, path: str, body: Json | None = None) -> Any:
        """Return the response, or None if the object is missing, exists already or has changed.

        A PATCH is a JSON merge patch. Raises RequestFailed.
        """
        media_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = _HEADERS | {"Content-Type": media_type}
        encoded = None if body is None else json.dumps(body).encode()
        try:
            status, content = self._connection.exchange_with_retry(method, path, headers, encoded)
        except (OSError, HTTPException) as error:
            raise RequestFailed(f"the simulated nodes cannot reach the API server: {error}") from error
        if status in (404, 409):
            return None
        if status >= 300:
            raise RequestFailed(f"{method} {path} failed with status {status}: {content.decode(errors='replace')}")
        return json.loads(content)


class Watch:
    """A thread that lists and watches a core resource, and starts over after any error.

    ``deliver`` gets the type and the object of each event. A list has the type "LIST".
    """

    def __init__(
        self, server: KubeAPIServer, plural: str, deliver: Callable[[str, Json], None], only_metadata: bool
    ) -> None:
        self._server, self._path, self._deliver = server, f"/api/v1/{plural}", deliver
        self._accept = _ONLY_METADATA if only_metadata else "application/json"
        self._socket: socket.socket | None = None
        self._is_closed = Event()
        self._thread = Thread(target=self._run, name=f"simulated nodes: {plural}", daemon=True)
        self._thread.start()

    def close(self) -> None:
        self._is_closed.set()
        while self._thread.is_alive():
            if self._socket is not None:
                with suppress(OSError):
                    socket.socket.shutdown(self._socket, socket.SHUT_RDWR)  # SSLSocket's is not thread-safe.
            self._thread.join(0.05)

    def _run(self) -> None:
        while not self._is_closed.is_set():
            with suppress(OSError, HTTPException, ValueError):
                self._follow()
            self._is_closed.wait(RETRY_SECONDS)

    def _follow(self) -> None:
        with closing(self._server._connect(WAIT_SECONDS)) as connection:
            connection.connect()
            self._socket = connection.sock
            with connection.open("GET", self._path, _HEADERS | {"Accept": self._accept.format("List")}) as response:
                if response.status != 200:
                    return
                self._deliver("LIST", listed := json.load(response))
            connection.sock.settimeout(None)
            target = f"{self._path}?watch=true&resourceVersion={listed['metadata']['resourceVersion']}"
            with connection.open("GET", target, _HEADERS | {"Accept": self._accept.format("")}) as response:
                for event in map(json.loads, response):
                    if event.get("type") not in ("ADDED", "MODIFIED", "DELETED"):
                        return
                    self._deliver(event["type"], event["object"])
