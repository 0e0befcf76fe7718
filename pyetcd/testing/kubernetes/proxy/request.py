"""A request to the Kubernetes API, and what the proxy tells the store about it.

The API server copies the W3C ``baggage`` header of a request to the etcd requests that it causes.
"""

from __future__ import annotations

import re
from urllib.parse import parse_qsl, unquote

from pyetcd.testing.kubernetes.proxy.encodings import parse_text, read_metadata

FROM_MANAGER = (b"baggage", b"pyetcd=controller-manager")
CANNOT_CONFLICT = (b"baggage", b"pyetcd=cannot-conflict")
_PATH = re.compile(
    r"/(?:api|apis/(?P<group>[^/]+))/[^/]+(?P<watch>/watch)?"
    r"(?:/namespaces/(?P<namespace>[^/]+)(?!/(?:status|finalize)$))?"
    r"/(?P<plural>[^/]+)(?:/(?P<name>[^/]+))?(?:/(?P<subresource>[^/]+).*)?"
)
_WRITES = {"POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}

Headers = list[tuple[bytes, bytes]]


class Request:
    """A complete request with lowercase header names. ``plural`` is empty if the path names no resource."""

    def __init__(self, method: str, target: str, headers: Headers, body: bytes) -> None:
        self.method, self.target, self.headers, self.body = method, target, headers, body
        self.path, _, query = target.partition("?")
        self.query = dict(parse_qsl(query))
        found = _PATH.fullmatch(unquote(self.path).rstrip("/"))
        self.group, watch, self.namespace, self.plural, self.name, self.subresource = (
            found.groups("") if found else [""] * 6
        )
        self.is_write = method in _WRITES
        is_watch = watch or self.query.get("watch", "0").lower() not in ("0", "false")
        self.verb = _WRITES.get(method) or ("watch" if is_watch else "get" if self.name else "list")

    @property
    def resource(self) -> str:
        return f"{self.plural}.{self.group}".rstrip(".")

    def header(self, name: bytes) -> bytes:
        return dict(self.headers).get(name, b"")

    def replace_header(self, name: bytes, value: bytes) -> None:
        self.headers = [*(each for each in self.headers if each[0] != name), (name, value)]

    def can_conflict(self) -> bool:
        """Return whether the request depends on a resourceVersion. The API server retries other writes by itself."""
        if self.verb not in ("update", "patch"):
            return self.verb == "delete" and b'"resourceVersion"' in self.body
        if (metadata := read_metadata(self.body)) is not None:
            return bool(metadata["resourceVersion"])
        if isinstance(operations := parse_text(self.body), list):
            return any(
                isinstance(each, dict) and each.get("path") == "/metadata/resourceVersion" for each in operations
            )
        return b"resourceVersion" in self.body  # CBOR
