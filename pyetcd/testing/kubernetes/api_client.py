"""The few Kubernetes API requests that a control plane sends, and the etcd keys of each resource."""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Callable
from difflib import get_close_matches
from typing import Any, NamedTuple

from pyetcd.launch.kube_apiserver import AGGREGATED_DISCOVERY, KubeAPIServer
from pyetcd.testing.kubernetes.proxy.request import CANNOT_CONFLICT

WAIT_SECONDS = 60.0
POLICY_SECONDS = 1.2  # The API server reloads admission policies once a second.
CRDS = b"/registry/apiextensions.k8s.io/customresourcedefinitions/"
EVENTS = b"/registry/events/"
_IRREGULAR_PATHS = {
    "apiservices": "apiregistration.k8s.io/apiservices",
    "customresourcedefinitions": "apiextensions.k8s.io/customresourcedefinitions",
    "endpoints": "services/endpoints",
    "ingresses": "ingress",
    "nodes": "minions",
    "replicationcontrollers": "controllers",
    "services": "services/specs",
}


class Resource(NamedTuple):
    """One version of a stored resource. The etcd key of an object is ``prefix``, followed by ``[NAMESPACE/]NAME``."""

    group: str
    version: str
    plural: str
    kind: str
    aliases: tuple[str, ...]
    is_namespaced: bool
    prefix: bytes

    @property
    def api_version(self) -> str:
        return f"{self.group}/{self.version}".removeprefix("/")

    def path(self, namespace: str = "") -> str:
        scope = f"/namespaces/{namespace}" if namespace and self.is_namespaced else ""
        return f"/{'apis' if self.group else 'api'}/{self.api_version}{scope}/{self.plural}"

    def has_name(self, name: str) -> bool:
        """Return whether kubectl accepts ``name`` for this resource, such as ``deploy`` or ``deployments.v1.apps``."""
        first, _, rest = name.lower().partition(".")
        in_group = f"{self.group}.".startswith(f"{rest}.") or rest in ("", f"{self.version}.{self.group}")
        return in_group and first in (self.plural, self.kind.lower(), *self.aliases)


class APIClient:
    """Sends requests as the administrator over one connection. ``has_key`` tells whether an etcd key exists."""

    def __init__(self, server: KubeAPIServer, has_key: Callable[[bytes], bool]) -> None:
        self._has_key = has_key
        self._has_caches = "--watch-cache=false" not in server.flags
        self._lock = threading.Lock()  # An operator's handlers may inject faults from their own threads.
        self._connection = server._connect(WAIT_SECONDS)
        self.close = self._connection.close

    def send(
        self, path: str, applied: object = None, accept: str = "*/*", media_type: str = "apply-patch+yaml"
    ) -> tuple[int, bytes]:
        """Send a GET request, or write ``applied``. Return the status code and the body.

        The media type "json" creates the object, and the others are kinds of patches.
        """
        name, value = CANNOT_CONFLICT
        headers = {"Accept": accept, name.decode(): value.decode()}
        method = "GET" if applied is None else "POST" if media_type == "json" else "PATCH"
        if applied is not None:
            headers["Content-Type"] = f"application/{media_type}"
        body = None if applied is None else json.dumps(applied, ensure_ascii=False, default=bytes.decode).encode()
        with self._lock:
            return self._connection.exchange_with_retry(method, path, headers, body)

    def resources(self) -> list[Resource]:
        """Return the stored resources, with the preferred group and version first."""
        groups = [
            each
            for path in ("/api", "/apis")
            for each in json.loads(self.send(path, None, AGGREGATED_DISCOVERY)[1])["items"]
        ]
        return [
            self._resource(group["metadata"].get("name", ""), version["version"], each)
            for group in groups
            for version in group.get("versions", ())
            for each in version.get("resources", ())
            if "watch" in (each.get("verbs") or ())
        ]

    def _resource(self, group: str, version: str, found: dict[str, Any]) -> Resource:
        plural = found["resource"]
        is_custom = "." in group and self._has_key(CRDS + f"{plural}.{group}".encode())
        path = f"{group}/{plural}" if is_custom else _IRREGULAR_PATHS.get(plural, plural)
        aliases = (found["singularResource"] or plural, *found.get("shortNames", ()))
        kind, is_namespaced = found["responseKind"]["kind"], found["scope"] == "Namespaced"
        return Resource(group, version, plural, kind, aliases, is_namespaced, f"/registry/{path}/".encode())

    def find(self, name: str) -> Resource:
        """Return the resource that kubectl would choose for ``name``. Raises ValueError if there is none."""
        if self._has_key(CRDS + name.encode()):
            wait_until(lambda: any(each.has_name(name) for each in self.resources()), f"{name} to be served")
        resources = self.resources()
        for resource in resources:
            if resource.has_name(name):
                return resource
        similar = get_close_matches(name, [f"{each.plural}.{each.group}".rstrip(".") for each in resources], 1)
        hint = f"Did you mean {similar[0]!r}?" if similar else "Use a name from 'kubectl api-resources'"
        raise ValueError(f"the API server stores no resource named {name!r}. {hint}")

    def has_cache(self, resource: Resource) -> bool:
        return self._has_caches and resource.prefix != EVENTS

    def wait_for_cache(self, resource: Resource, revision: int = 1) -> None:
        """Wait until the API server's watch cache of ``resource`` is running and has reached ``revision``.

        A cache that cannot start without its conversion webhook serves nothing, so the wait also ends in that case.
        """
        query = f"resourceVersion={revision}&resourceVersionMatch=NotOlderThan&labelSelector=pyetcd-matches-nothing"

        def is_current() -> bool:
            status, body = self.send(f"{resource.path()}?{query}")
            if status == 429 and b"conversion webhook" not in body:
                # Kubernetes 1.32 omits the reason. A list with a limit bypasses the cache, and fails in the same way.
                direct_status, direct_body = self.send(f"{resource.path()}?limit=100000")
                body = body if direct_status == 200 else direct_body
            return status == 200 or b"conversion webhook" in body

        wait_until(is_current, f"the watch cache of {resource.plural}")


def wait_until(condition: Callable[[], object], subject: str, seconds: float = WAIT_SECONDS) -> None:
    """Poll ``condition`` until it is true, or raise TimeoutError."""
    started = time.monotonic()
    while not condition():
        waited = time.monotonic() - started
        if waited > seconds:
            raise TimeoutError(f"waited {seconds:g} s for {subject}. See ControlPlane.api_server.log_text()")
        time.sleep(min(0.005 + waited / 10, 0.2))
