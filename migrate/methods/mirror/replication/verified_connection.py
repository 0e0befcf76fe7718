"""A connection for forwarded writes, which cannot carry a condition that identifies the cluster.

An ordinary gRPC channel reconnects silently, possibly to another cluster, so this connection cannot reconnect.
"""

from __future__ import annotations

import time
from typing import Any

from pyetcd.remote_cluster.client import ClusterClient, Metadata

IDLE_SECONDS = 10.0  # A firewall can drop an idle connection without closing it.


class VerifiedConnection:
    """The constructor connects to ``endpoint``, and raises ClusterError or grpc.RpcError if it is not the source."""

    def __init__(self, source: ClusterClient, endpoint: str) -> None:
        self._endpoint = endpoint
        client, self._channel = source.with_own_connection(endpoint)
        source.identity.check_connection(client)
        self._used_at = time.monotonic()

    def reaches(self, endpoint: str) -> bool:
        return endpoint == self._endpoint and time.monotonic() < self._used_at + IDLE_SECONDS

    def retire(self) -> None:
        """Record that the connection has ended, or accepts no new requests."""
        self._endpoint = ""

    def send(self, path: str, message: bytes, metadata: Metadata) -> Any:
        """Start a request without a timeout, and return a future for the serialized response."""
        self._used_at = time.monotonic()
        return self._channel.unary_unary(path).future(message, metadata=metadata)
