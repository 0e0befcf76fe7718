"""Sends HTTP requests to the peer ports of other members.

Examples are version queries, and lease requests that are forwarded to the leader. This module sends no Raft messages.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from twisted.internet.task import deferLater

from pyetcd.base.cluster_version import ClusterVersion, parse_semver
from pyetcd.consensus.rafthttp.dialer import Dialer
from pyetcd.consensus.rafthttp.http_client import REQUEST_ERRORS, HTTPResponse
from pyetcd.consensus.rafthttp.peer_client import PeerClient
from pyetcd.consensus.rafthttp.task_group import TaskGroup, gather, with_timeout
from pyetcd.member.member import Member
from pyetcd.member.version_monitor import OnVersions
from pyetcd.operations.logs.logger import Logger
from pyetcd.server.corruption.peer_hashes import PATH, PeerHash, PeerHashes, peer_hash, request_body
from pyetcd.server.joining.existing_cluster import parse_members
from pyetcd.server.peers.leader_requests import LeaderRequests
from pyetcd.state.cluster.membership import MemberInfo


class PeerRequests:
    """The requests that a running member sends to other members. close() cancels all requests."""

    def __init__(self, member: Member, dialer: Dialer, log: Logger) -> None:
        self._member = member
        self._dialer = dialer
        self._log = log
        self._client = PeerClient(dialer, member.cluster_id)
        self._tasks = TaskGroup(dialer.reactor)
        self._begin = self._tasks.start
        self._leader = LeaderRequests(member, dialer.reactor, self.request)
        self.post_to_leader = self._leader.post
        self.leader_changed = self._leader.leader_changed

    def close(self) -> None:
        self._tasks.cancel()
        self._leader.close()
        self._client.close()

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
        return await self._client.request(method, () if known is None else known.peer_urls, path, body, headers)

    async def sleep(self, seconds: float) -> None:
        await deferLater(self._dialer.reactor, seconds)

    async def member_lists(self) -> dict[int, list[MemberInfo]]:
        """Return the member list of each peer that responds."""
        others = [id for id in self._member.membership.members if id != self._member.id]
        lists = await gather(self.fetch_members(member) for member in others)
        return {id: listed for id, listed in zip(others, lists, strict=True) if listed}

    async def fetch_members(self, member: int) -> list[MemberInfo] | None:
        """Return a peer's member list, which can be empty while the peer joins, or None if the request fails."""
        try:
            asking = self.request(member, "GET", "/members")
            response = await with_timeout(self._dialer.reactor, self._member.limits.request_timeout, asking)
            cluster_id, members = parse_members(response)
        except REQUEST_ERRORS:
            return None
        return members if cluster_id == self._member.cluster_id else None

    async def _request_versions(self, on_response: OnVersions) -> None:
        others = [id for id in self._member.membership.members if id != self._member.id]
        releases = await gather(self._fetch_version(member) for member in others)
        known = [release for release in releases if release is not None]
        on_response(known if len(known) == len(releases) else None)

    async def _fetch_version(self, member: int) -> ClusterVersion | None:
        try:
            response = await self.request(member, "GET", "/version")
            return parse_semver(response.json()["etcdserver"])
        except REQUEST_ERRORS as error:
            self._log.warn("failed to get version", remote_member_id=f"{member:x}", error=str(error))
            return None

    async def _request_hashes(self, revision: int, on_response: Callable[[PeerHashes], object]) -> None:
        others = [id for id in self._member.membership.members if id != self._member.id]
        hashes = await gather(self.fetch_hash(member, revision) for member in others)
        on_response(dict(zip(others, hashes, strict=True)))

    async def fetch_hash(self, member: int, revision: int) -> PeerHash | None:
        try:
            asking = self.request(member, "GET", PATH, request_body(revision))
            response = await with_timeout(self._dialer.reactor, self._member.limits.request_timeout, asking)
            return peer_hash(response.json())
        except REQUEST_ERRORS as error:
            fields = {"local-member-id": f"{self._member.id:x}", "remote-peer-id": f"{member:x}"}
            self._log.warn("failed hash kv request", fields | {"requested-revision": revision, "error": str(error)})
            return None
