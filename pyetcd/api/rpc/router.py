"""The table of gRPC methods on the client port, and the checks that depend on a request's headers."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from pyetcd.api.rpc.errors import status
from pyetcd.errors import InvalidClientAPIVersion, NoLeader
from pyetcd.transport.http2.grpc_method import Interceptor, Metadata, Method, Start

MAX_API_VERSIONS: Final = 50


class ServiceRouter:
    """Maps gRPC paths to service methods for all connections. Implements Router (transport/http2/grpc_method.py)."""

    def __init__(self, methods: Iterable[Method], has_leader: Callable[[], bool]) -> None:
        self.methods = {method.path: method for method in methods}
        self._services: dict[bytes, Start] = {path: method.start for path, method in self.methods.items()}
        self._interceptors: dict[bytes, dict[int, Interceptor]] = {path: {} for path in self.methods}
        self._has_leader = has_leader
        self._versions: dict[bytes, dict[bytes, Method]] = {}

    def intercept(self, position: int, paths: Iterable[bytes], interceptor: Interceptor) -> None:
        """Pass the requests for ``paths`` through ``interceptor`` before they reach their service.

        Interceptors run in ascending order of ``position``, regardless of when they were added. Each position has one
        interceptor. The change applies immediately, including to open connections. Unknown paths are ignored.
        """
        for path in self.methods.keys() & paths:
            self._interceptors[path][position] = interceptor
            start = self._intercepted(self.methods[path])
            for methods in (self.methods, *self._versions.values()):
                if path in methods:
                    methods[path].start = start

    def _intercepted(self, method: Method) -> Start:
        """Return the method's handler wrapped in all its interceptors, as one callable."""
        start = self._services[method.path]
        for _, interceptor in sorted(self._interceptors[method.path].items(), reverse=True):
            start = interceptor(method, start)
        return start

    def variant(self, metadata: Metadata, method: Method) -> Method:
        """Return the Method object under which the metrics count this request.

        Each client API version has its own copy of ``method``, so that its calls are counted separately. The version
        comes from the ``client-api-version`` header in ``metadata``.

        If the header is missing, the result is ``method`` itself, which the metrics label as version "unknown". The
        same applies to any new version after MAX_API_VERSIONS versions have been seen.
        """
        # The limit is needed because clients can send any string. The copies are cached, so counting by version adds no
        # cost per request.
        version = metadata.get(b"client-api-version")
        if version is None or (version not in self._versions and len(self._versions) >= MAX_API_VERSIONS):
            return method
        known = self._versions.setdefault(version, {})
        if method.path not in known:
            known[method.path] = Method(method.path, method.kind, method.start)
        return known[method.path]

    def by_version(self) -> Iterator[tuple[str, Iterable[Method]]]:
        """Yield a ``(version, methods)`` pair for each client API version seen so far, starting with "unknown".

        Each Method in ``methods`` counts the calls to one RPC from clients with that version.
        """
        yield "unknown", self.methods.values()
        for version, methods in list(self._versions.items()):
            yield version.decode("utf-8", "replace"), list(methods.values())

    def admit(self, metadata: Metadata, method: Method) -> tuple[int, str] | None:
        """Check the headers of a request. Return None to accept the request, or ``(code, message)`` to reject it.

        A request is rejected if its API version is not valid UTF-8. A request that requires a leader is also rejected
        while the cluster has no leader. See docs/protocol/grpc.md#metadata.
        """
        version = metadata.get(b"client-api-version")
        if version is not None:
            try:
                version.decode()
            except UnicodeDecodeError:
                return status(InvalidClientAPIVersion())
        if metadata.requires_leader and not self._has_leader():
            return status(NoLeader())
        return None
