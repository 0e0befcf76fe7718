"""Sends HTTP requests to the peer ports of other members.

Examples are version queries, and lease requests that are forwarded to the leader. This module sends no Raft messages.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.task import deferLater

from pyetcd.cluster_version import ClusterVersion, parse_semver
from pyetcd.consensus.rafthttp.dialer import Dialer
from pyetcd.consensus.rafthttp.http_client import HTTPResponse
from pyetcd.consensus.rafthttp.task_group import TaskGroup, gather, with_timeout
from pyetcd.errors import EtcdError, NoLeader, Timeout
from pyetcd.member.member import Member
from pyetcd.member.peer_interface import OnPeerResponse, Reply
from pyetcd.member.version_monitor import OnVersions
from pyetcd.operations.logs.logger import Logger
from pyetcd.server.corruption.peer_hashes import PATH, PeerHash, PeerHashes, peer_hash, request_body
from pyetcd.server.peers.connection_pool import ConnectionPool

_RETRY_SECONDS = 0.05  # seconds
_REPEATABLE = ("/leases", "/leases/internal")  # requests that do no harm if two leaders execute them
HTTP_OK = 200
FINAL = (HTTP_OK, 404, 412)
"""The HTTP statuses after which a request to the leader is not retried.

After any other status, the request is retried, because the next leader may respond differently.
"""


class PeerClient:
    """An HTTP client for concurrent requests to the peer ports of other members. close() cancels all requests."""

    def __init__(self, member: Member, dialer: Dialer, election_seconds: float, log: Logger) -> None:
        self._member = member
        self._dialer = dialer
        self._election_seconds = election_seconds
        self._log = log
        self._connections = ConnectionPool(dialer)
        self._tasks = TaskGroup(dialer.reactor)
        self._begin = self._tasks.start
        self._interruptible: set[Deferred[HTTPResponse | None]] = set()

    def close(self) -> None:
        self._tasks.cancel()
        self._connections.close()

    def post_to_leader(
        self, path: str, body: bytes, on_response: OnPeerResponse, headers: Mapping[str, str] | None = None
    ) -> None:
        self._begin(self._post_to_leader(path, body, on_response, headers or {}))

    def leader_changed(self) -> None:
        """Resend the pending lease requests to the new leader.

        The previous leader may be frozen, and a lease could expire while its renewal waits for that leader's response.
        """
        if self._member.leader:
            waiting, self._interruptible = self._interruptible, set()
            for attempt in waiting:
                attempt.cancel()

    def request_versions(self, on_response: OnVersions) -> None:
        """Ask all peers for their etcd versions, and pass the versions to the callback ``on_response``.

        The callback receives None if any peer does not respond.
        """
        self._begin(self._request_versions(on_response))

    def request_hashes(self, revision: int, on_response: Callable[[PeerHashes], object]) -> None:
        self._begin(self._request_hashes(revision, on_response))

    async def request(
        self, member: int, method: str, path: str, body: bytes = b"", headers: Mapping[str, str] | None = None
    ) -> HTTPResponse:
        """Send a request to a member, trying each of its peer URLs until a response arrives.

        If the request fails at every URL, the OSError of the last attempt is raised. Raises ConnectionError if the
        member is unknown or has no peer URL.
        """
        known = self._member.membership.members.get(member)
        failure: OSError = ConnectionError(f"member {member:x} has no peer URL")
        for url in known.peer_urls if known is not None else ():
            try:
                return await self._connections.request(
                    method, url, path, {"Content-Type": "application/protobuf", **(headers or {})}, body
                )
            except OSError as error:
                failure = error
        raise failure

    async def _post_to_leader(
        self, path: str, body: bytes, on_response: OnPeerResponse, headers: Mapping[str, str]
    ) -> None:
        error: EtcdError = NoLeader()
        reactor = self._dialer.reactor

        async def ask() -> HTTPResponse:
            nonlocal error
            while True:
                if self._member.leader:
                    error = Timeout()
                    attempt = Deferred.fromCoroutine(self._try_leader(self._member.leader, path, body, headers))
                    response = await (self._until_new_leader(attempt) if path in _REPEATABLE else attempt)
                    if response is not None:
                        return response
                    await deferLater(reactor, _RETRY_SECONDS)
                else:
                    error = NoLeader()
                    await self._until_new_leader(deferLater(reactor, self._election_seconds))

        try:
            response = await with_timeout(reactor, self._member.limits.request_timeout, ask())
        except TimeoutError:
            on_response(error)
        else:
            on_response(Reply(response.status, response.body))

    async def _until_new_leader(self, attempt: Deferred[HTTPResponse | None]) -> HTTPResponse | None:
        """Wait for the result of ``attempt``. If a new leader becomes known first, return None instead."""
        self._interruptible.add(attempt)
        try:
            return await attempt
        except CancelledError:
            if attempt in self._interruptible:  # the whole request was canceled
                raise
            return None
        finally:
            self._interruptible.discard(attempt)

    async def _try_leader(self, leader: int, path: str, body: bytes, headers: Mapping[str, str]) -> HTTPResponse | None:
        """Send one POST request to the member ``leader``, and return the response.

        Return None if the caller should retry, because the connection failed or the HTTP status is not 200, 404 or 412.
        """
        try:
            response = await self.request(leader, "POST", path, body, headers)
        except OSError:
            return None
        return response if response.status in FINAL else None

    async def _request_versions(self, on_response: OnVersions) -> None:
        others = [id for id in self._member.membership.members if id != self._member.id]
        releases = await gather(self._fetch_version(member) for member in others)
        known = [release for release in releases if release is not None]
        on_response(known if len(known) == len(releases) else None)

    async def _fetch_version(self, member: int) -> ClusterVersion | None:
        try:
            response = await self.request(member, "GET", "/version")
            return parse_semver(json.loads(response.body)["etcdserver"])
        except (OSError, ValueError, LookupError, TypeError) as error:
            self._log.warn("failed to get version", remote_member_id=f"{member:x}", error=str(error))
            return None

    async def _request_hashes(self, revision: int, on_response: Callable[[PeerHashes], object]) -> None:
        others = [id for id in self._member.membership.members if id != self._member.id]
        hashes = await gather(self._fetch_hash(member, revision) for member in others)
        on_response(dict(zip(others, hashes, strict=True)))

    async def _fetch_hash(self, member: int, revision: int) -> PeerHash | None:
        cluster = {"X-Etcd-Cluster-ID": f"{self._member.cluster_id:x}"}
        try:
            asking = self.request(member, "GET", PATH, request_body(revision), cluster)
            response = await with_timeout(self._dialer.reactor, self._member.limits.request_timeout, asking)
            if response.status != HTTP_OK:
                raise ConnectionError(response.body.decode("utf-8", "replace").strip())
            return peer_hash(json.loads(response.body))
        except (OSError, ValueError, LookupError, TypeError) as error:
            fields = {"local-member-id": f"{self._member.id:x}", "remote-peer-id": f"{member:x}"}
            self._log.warn("failed hash kv request", fields | {"requested-revision": revision, "error": str(error)})
            return None
