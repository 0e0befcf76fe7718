"""A small client for the Kubernetes API, which reads and writes objects of any kind as JSON."""

from __future__ import annotations

import json
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from typing import Any, NamedTuple, TypeVar
from urllib.parse import quote, urlsplit

from pyetcd.go_compat.json import go_json

from ..errors import BackupError
from ..kubernetes.protobuf_objects import Object
from .kubeconfig import KubeAccess
from .proxy_tunnel import open_tunnel

TIMEOUT_SECONDS = 60.0
ATTEMPTS = 5
CONFLICT_ATTEMPTS = 20
MAX_REQUEST_BYTES = 3 << 20
FIELD_MANAGER = "pyetcd-backup-recover"
APPLY_QUERY = f"?fieldManager={FIELD_MANAGER}&force=true"

T = TypeVar("T")


class APIRequestRejected(Exception):
    """The API server rejected a request. The message is the server's explanation."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


def retry_conflicts(read_and_write: Callable[[], T]) -> T:
    """Call a function again if another client, usually a controller, wrote between its read and its write."""
    for attempt in range(CONFLICT_ATTEMPTS - 1):
        try:
            return read_and_write()
        except APIRequestRejected as error:
            if error.status != HTTPStatus.CONFLICT:
                raise
        time.sleep(0.02 * attempt)
    return read_and_write()


class ObjectID(NamedTuple):
    """Identifies a Kubernetes object.

    ``namespace`` is ignored for cluster-scoped objects.
    """

    api_version: str
    kind: str
    namespace: str
    name: str

    @classmethod
    def of(cls, fields: Object) -> ObjectID:
        metadata = fields["metadata"]
        return cls(fields["apiVersion"], fields["kind"], metadata.get("namespace", ""), metadata.get("name", ""))

    @property
    def group(self) -> str:
        return self.api_version.rpartition("/")[0]

    @property
    def key(self) -> tuple[str, str, str, str]:
        """The identity of the object in all versions of its API group."""
        return self.group, self.kind, self.namespace, self.name

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}/{self.name}" if self.namespace else f"{self.kind} {self.name}"


class KubernetesAPI:
    """A client for one Kubernetes API server.

    A request raises APIRequestRejected if the server rejects it, and BackupError if the connection fails.
    """

    def __init__(self, access: KubeAccess) -> None:
        self._access = access
        try:
            self._url = urlsplit(access.url if "://" in access.url else f"https://{access.url}")
            port = self._url.port or (443 if self._url.scheme == "https" else 80)
            self._connection = HTTPConnection(self._url.hostname or "", port, timeout=TIMEOUT_SECONDS)
        except (ValueError, HTTPException):
            raise BackupError(
                f"the server {access.url!r} in the kubeconfig file is not a valid URL. Use a URL such as "
                "https://HOST:6443"
            ) from None
        self._resources: dict[str, list[Object]] = {}
        self._strict_kinds: set[tuple[str, str]] = set()
        self._may_modify: dict[tuple[str, str, str], bool] = {}

    def close(self) -> None:
        self._connection.close()

    def get(self, object_id: ObjectID) -> Object | None:
        """Return an object, or None if the object or its kind does not exist."""
        try:
            return self._request("GET", self._path(object_id))
        except APIRequestRejected as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return None

    def create(self, fields: Object, *, dry_run: bool = False) -> Object:
        collection = self._path(ObjectID.of(fields)).rpartition("/")[0]
        return self._request("POST", collection + self._query(fields, dry_run=dry_run), fields)

    def may_modify(self, missing: ObjectID) -> bool:
        """Return whether the user may patch or update objects with the kind and namespace of a missing object."""
        if missing[:3] not in self._may_modify:
            # The API server checks permissions before it looks for the object.
            statuses = (self._exchange(verb, f"{self._path(missing)}?dryRun=All", {})[0] for verb in ("PATCH", "PUT"))
            self._may_modify[missing[:3]] = any(status != HTTPStatus.FORBIDDEN for status in statuses)
        return self._may_modify[missing[:3]]

    def replace(self, fields: Object, *, dry_run: bool = False, subresource: str = "") -> Object:
        path = self._path(ObjectID.of(fields)) + (subresource and f"/{subresource}")
        return self._request("PUT", path + self._query(fields, dry_run=dry_run), fields)

    def reject_unknown_fields(self, object_id: ObjectID) -> None:
        """Make later writes of the object's kind fail if the API server would otherwise drop a field."""
        self._strict_kinds.add(object_id[:2])

    def _query(self, fields: Object, *, dry_run: bool = False) -> str:
        validation = "Strict" if ObjectID.of(fields)[:2] in self._strict_kinds else "Ignore"
        return f"?fieldValidation={validation}" + ("&dryRun=All" if dry_run else "")

    def patch(self, object_id: ObjectID, changes: Object, subresource: str = "") -> Object:
        """Apply the JSON merge patch ``changes`` and return the updated object. A value of None deletes a field."""
        return self._request("PATCH", self._path(object_id) + (subresource and f"/{subresource}"), changes)

    def patch_status(self, current: Object, status: Object) -> Object:
        """Patch an object's status. The request fails with a conflict if the object has changed since ``current``."""
        condition = {"resourceVersion": current["metadata"]["resourceVersion"]}
        return self.patch(ObjectID.of(current), {"metadata": condition, "status": status}, "status")

    def apply_status(self, current: Object, status: Object) -> Object:
        """Write status fields with server-side apply, which makes pyetcd their manager even if they are unchanged."""
        metadata = {name: current["metadata"][name] for name in ("name", "uid")}
        fields = {"apiVersion": current["apiVersion"], "kind": current["kind"], "metadata": metadata, "status": status}
        return self._request("PATCH", f"{self._path(ObjectID.of(current))}/status{APPLY_QUERY}", fields)

    def has_status_subresource(self, object_id: ObjectID) -> bool:
        name = self._resource(object_id)["name"]
        return any(each["name"] == f"{name}/status" for each in self._resources[object_id.api_version])

    def serves(self, object_id: ObjectID) -> bool:
        """Return whether the API server currently knows the object's kind."""
        try:
            return bool(self._resource(object_id))
        except APIRequestRejected as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return False

    def in_served_version(self, object_id: ObjectID) -> ObjectID | None:
        """Return the ID with an API version that serves its kind, preferably its own. Return None if there is none."""
        if self.serves(object_id):
            return object_id
        others = (object_id._replace(api_version=version) for version in self._versions())
        return next((each for each in others if each.group == object_id.group and self.serves(each)), None)

    def discover(self) -> Iterator[tuple[str, Object]]:
        """Yield the API group and the discovery entry of each resource."""
        for version in self._versions():
            with suppress(APIRequestRejected):  # An aggregated API server may be down.
                resources = self._request("GET", _group_path(version)).get("resources") or ()
                yield from ((version.rpartition("/")[0], each) for each in resources if "/" not in each["name"])

    def _versions(self) -> list[str]:
        groups = self._request("GET", "/apis").get("groups") or ()
        return ["v1", *(version["groupVersion"] for group in groups for version in group["versions"])]

    def _resource(self, object_id: ObjectID) -> Object:
        """Return the API discovery entry for the object's kind.

        If the kind is not in the cache, the API server is queried again, because the kind's CustomResourceDefinition
        may be new.
        """
        version = object_id.api_version
        for is_fresh in (False, True):
            if is_fresh:
                self._resources[version] = self._request("GET", _group_path(version)).get("resources") or []
            for each in self._resources.get(version, ()):
                if each["kind"] == object_id.kind and "/" not in each["name"]:
                    return each
        raise APIRequestRejected(HTTPStatus.NOT_FOUND, f"the API server does not serve {object_id.kind} in {version}")

    def _path(self, object_id: ObjectID) -> str:
        resource = self._resource(object_id)
        scope = ("namespaces", object_id.namespace) if resource["namespaced"] else ()
        parts = (quote(part, safe="") for part in (*scope, resource["name"], object_id.name))
        return "/".join((_group_path(object_id.api_version), *parts))

    def _request(self, method: str, path: str, body: Object | None = None) -> Object:
        for attempt in range(1, ATTEMPTS + 1):
            status, data = self._exchange(method, path, body)
            if status != HTTPStatus.TOO_MANY_REQUESTS or attempt == ATTEMPTS:
                break
            time.sleep(attempt)
        if status == HTTPStatus.UNAUTHORIZED:
            raise BackupError(
                f"the API server at {self._access.url} rejected the credentials in the kubeconfig file. Check that "
                "kubectl works with the same file and context"
            )
        try:
            response: Any = json.loads(data)
        except ValueError:
            response = None
        if isinstance(response, dict) and status < HTTPStatus.MULTIPLE_CHOICES:
            return response
        message = response.get("message") if isinstance(response, dict) else None
        raise APIRequestRejected(
            status, str(message or f"{method} {path} returned HTTP status {status} without an object")
        )

    def _exchange(self, method: str, path: str, body: Object | None) -> tuple[int, bytes]:
        patch_type = "application/apply-patch+yaml" if path.endswith(APPLY_QUERY) else "application/merge-patch+json"
        headers = {
            "Accept": "application/json",
            "Content-Type": patch_type if method == "PATCH" else "application/json",
            "User-Agent": FIELD_MANAGER,
        }
        if self._access.token and self._url.scheme == "https":
            headers["Authorization"] = f"Bearer {self._access.token}"
        more = [each for each in self._access.headers if self._url.scheme == "https" or each[0] != "Authorization"]
        # The API server compares ControllerRevision.data byte for byte with Go's encoding.
        data = b"" if body is None else go_json(body)
        if len(data) > MAX_REQUEST_BYTES:  # Go's encoding uses six bytes for each <, > and &.
            data = json.dumps(body, separators=(",", ":"), ensure_ascii=False).encode()
        try:
            if self._connection.sock is None:
                self._connect()
            self._connection.putrequest(method, self._url.path.rstrip("/") + path)
            for name, value in (*headers.items(), *more, ("Content-Length", str(len(data)))):
                self._connection.putheader(name, value.encode())
            self._connection.endheaders(data)
            response = self._connection.getresponse()
            return response.status, response.read()
        except (OSError, HTTPException) as error:
            self.close()
            raise BackupError(
                f"a request to the API server at {self._access.url} failed: {error}. When the server is reachable, "
                "run the command again to continue the recovery"
            ) from None

    def _connect(self) -> None:
        host, port = self._connection.host, self._connection.port
        if self._access.proxy_url:
            plain = open_tunnel(self._access.proxy_url, host, port, TIMEOUT_SECONDS)
        else:
            plain = socket.create_connection((host, port), TIMEOUT_SECONDS)
        self._connection.sock = plain
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self._url.scheme == "https":
            self._connection.sock = self._access.tls.wrap_socket(
                plain, server_hostname=self._access.server_name or host
            )


def _group_path(api_version: str) -> str:
    return f"/apis/{quote(api_version)}" if "/" in api_version else f"/api/{quote(api_version)}"
