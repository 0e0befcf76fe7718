"""Find the advertised client URLs to which a client can fail over.

An advertised URL can lead to another cluster, and a restored copy can have the same IDs and the same history. A URL is
therefore accepted only if its server is at the same position of the Raft log as an endpoint that is already trusted.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor

import grpc

from pyetcd.pb import rpc_pb2 as rpc

from .client import ANONYMOUS, IDENTITY_TIMEOUT_SECONDS, RANGE, STATUS, ClusterClient
from .errors import ClusterError

RETRY_SECONDS = 10.0


class MemberDiscovery:
    """Maintains the discovered endpoints of a client."""

    def __init__(self, client: ClusterClient) -> None:
        self._client = client
        self._retry_at = 0.0

    def update(self, advertised: Mapping[str, int]) -> None:
        """Confirm new URLs and forget removed URLs. ``advertised`` has the member ID for each URL of a voter."""
        client = self._client
        urls = [url for url in client.discovered.values() if url in advertised]
        new = [url for url in advertised if client.add_address(url) not in ("", *client.all_endpoints)]
        if new and time.monotonic() >= self._retry_at:
            with ThreadPoolExecutor() as pool:
                results = pool.map(lambda url: self._is_member(url, advertised[url]), new)
                urls += [url for url, is_member in zip(new, results, strict=True) if is_member]
            self._retry_at = time.monotonic() + RETRY_SECONDS
        client.set_discovered(urls)

    def _is_member(self, url: str, member_id: int) -> bool:
        trusted = self._client
        candidate = trusted.for_endpoint(trusted.add_address(url))
        header = candidate.unauthenticated_header()
        if header is None or header.member_id != member_id:
            return False
        try:
            if trusted.metadata(trusted.endpoint) == ANONYMOUS:  # The candidate gets a token, but not the password.
                candidate = candidate.without_login()
            before, found, after = map(_current_status, (trusted, candidate, trusted))
        except (grpc.RpcError, ClusterError):
            return False
        return (
            len({(each.header.cluster_id, each.leader, each.raftTerm) for each in (before, found, after)}) == 1
            and before.raftIndex <= found.raftIndex <= after.raftIndex
            and before.header.revision <= found.header.revision <= after.header.revision
        )


def _current_status(member: ClusterClient) -> rpc.StatusResponse:
    """Return a member's status after a linearizable read, which makes the member catch up."""
    member.call_once(RANGE, rpc.RangeRequest(key=b"\0", count_only=True), bytes, IDENTITY_TIMEOUT_SECONDS)
    return member.call_once(STATUS, rpc.StatusRequest(), rpc.StatusResponse.FromString, IDENTITY_TIMEOUT_SECONDS)
