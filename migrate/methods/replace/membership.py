"""Query all members of a running cluster concurrently, and change its membership."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TypeVar

import grpc
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import AUTH_ADVICE, AccessSettings, ClusterClient, error_message, normalize_endpoint
from pyetcd.remote_cluster.errors import ClusterUnavailable, Diverged, WrongCluster

from ...compare.hashes import HASH_KV
from ...errors import MigrateError
from ...preflight.facts import reported_quota
from ...source.member_http_client import fetch_argv, known_member_ids, listed_members, raft_members
from .membership_model import ClusterView, MemberView

T = TypeVar("T")
CLUSTER = "/etcdserverpb.Cluster/"
ALARM = "/etcdserverpb.Maintenance/Alarm"
MOVE_LEADER = "/etcdserverpb.Maintenance/MoveLeader"
NO_CREDENTIALS = "user name is empty"
STATUS_TIMEOUT_SECONDS = 2.0  # a member that takes longer to report its status is considered down
CHANGE_SECONDS = 15.0
HASH_SECONDS = 600.0


class MembershipClient:
    """Queries and changes the membership of one cluster.

    ``cluster_id`` identifies that cluster. If ``cluster_id`` is 0, it is set to the ID of the first cluster that
    responds. The object never queries or changes another cluster after that.
    """

    def __init__(self, endpoints: list[str], access: AccessSettings, cluster_id: int = 0) -> None:
        self.access = access
        self.cluster_id = cluster_id
        self.client = ClusterClient(endpoints, access)
        """A client for the voting members, because learners reject most requests."""
        self._all_members = self.client
        """A client for all members, for status requests."""
        self._known: tuple[list[str], list[str]] = ([], [])
        self._metrics: dict[int, bytes | None] = {}

    def close(self) -> None:
        self.client.close()
        self._all_members.close()

    # -- queries ------------------------------------------------------------------------------------------------------

    def poll(self) -> ClusterView:
        """Return the member list from a linearizable read, with the status of each member.

        Raises:
            ClusterUnavailable: If no endpoint returns the member list in time.
            WrongCluster: If the response has a cluster ID other than ``cluster_id``.
            MigrateError: If the cluster requires authentication and no user was specified.
        """
        response = self._list()
        self._check_cluster_id(response.header.cluster_id)
        self._update_endpoints(response.members)
        self._all_members.metadata(self.client.endpoint)  # learners accept auth tokens but cannot issue them
        listed = sorted(response.members, key=lambda each: each.name)
        with ThreadPoolExecutor(len(listed)) as pool:
            found = list(pool.map(self._status, listed))
            members = tuple(map(_view, listed, found, pool.map(self._quota, listed, found)))
        latest = max((each for each in found if each), key=lambda each: each.raftTerm, default=None)
        return ClusterView(self.cluster_id, members, latest.leader if latest else 0)

    def _list(self) -> rpc.MemberListResponse:
        request = rpc.MemberListRequest(linearizable=True)
        try:
            return self.client.call(CLUSTER + "MemberList", request, rpc.MemberListResponse.FromString)
        except grpc.RpcError as error:
            if NO_CREDENTIALS in error_message(error):
                raise MigrateError(f"authentication is enabled; {AUTH_ADVICE}") from None
            raise

    def _check_cluster_id(self, cluster_id: int) -> None:
        if self.cluster_id not in (0, cluster_id):
            raise WrongCluster(
                f"{self.client.endpoint} belongs to cluster {cluster_id:x}, but cluster {self.cluster_id:x} was "
                "expected"
            )
        self.cluster_id = cluster_id

    def _update_endpoints(self, members: Iterable[rpc.Member]) -> None:
        """If the client URLs of ``members`` have changed, reconnect to the cluster at the new URLs."""
        urls = sorted((each.isLearner, url) for each in members for url in each.clientURLs)
        known = [url for is_learner, url in urls if not is_learner], [url for _, url in urls]
        if known[0] and known != self._known:
            self.close()
            self._known = known
            self.client = ClusterClient(known[0], self.access)
            self._all_members = ClusterClient(known[1], self.access)

    def _status(self, member: rpc.Member) -> rpc.StatusResponse | None:
        """Request a member's status, trying each of the member's client URLs in turn.

        A response from a different member is ignored. Return None if the member does not respond at any URL.
        """
        for url in member.clientURLs:
            status = _status_at(self._all_members, url)
            if status is not None and status.header.member_id == member.ID:
                return status
        return None

    def _quota(self, member: rpc.Member, status: rpc.StatusResponse | None) -> int | None:
        return None if status is None else reported_quota(status, partial(self._read_metrics_once, member))

    def _read_metrics_once(self, member: rpc.Member) -> bytes | None:
        if member.ID not in self._metrics:
            pages = (self._all_members.http_get("/metrics", normalize_endpoint(url)) for url in member.clientURLs)
            self._metrics[member.ID] = next(filter(None, pages), None)
        return self._metrics[member.ID]

    def is_member_url(self, view: ClusterView, url: str) -> bool:
        """Return whether the server that responds at ``url`` is a current member of the cluster."""
        client = ClusterClient([url], self.access)
        try:
            status = _status_at(client, url)
        finally:
            client.close()
        return status is not None and view.by_id(status.header.member_id) is not None

    def fetch_argv(self, member: MemberView) -> list[str]:
        """Return a member's command line, or an empty list if the member does not report it."""
        return next(filter(None, (fetch_argv(url, self.access) for url in member.client_urls)), [])

    def raft_members(self, view: ClusterView) -> frozenset[int]:
        """Return the member IDs in the leader's Raft state. These IDs can differ from the IDs in the member list.

        The result is empty if the leader does not report its Raft state.
        """
        leader = view.by_id(view.leader)
        urls = leader.client_urls if leader else ()
        return next(filter(None, (raft_members(url, self.access) for url in urls)), frozenset())

    # -- membership changes: each is sent once, and the next poll shows whether it was applied ------------------------

    def add_learner(self, view: ClusterView, peer_urls: tuple[str, ...]) -> None:
        self._change(view, CLUSTER + "MemberAdd", rpc.MemberAddRequest(peerURLs=peer_urls, isLearner=True))

    def promote(self, view: ClusterView, id: int) -> None:
        self._change(view, CLUSTER + "MemberPromote", rpc.MemberPromoteRequest(ID=id))

    def remove(self, view: ClusterView, id: int) -> None:
        self._change(view, CLUSTER + "MemberRemove", rpc.MemberRemoveRequest(ID=id))

    def move_leader(self, view: ClusterView, id: int) -> None:
        self._change(view, MOVE_LEADER, rpc.MoveLeaderRequest(targetID=id))

    def _change(self, view: ClusterView, path: str, request: object) -> None:
        """Send a membership change or a leadership transfer request to the leader.

        The request goes to the leader because learners reject membership changes, and because only the leader can
        transfer leadership.
        """
        leader = view.by_id(view.leader)
        if leader is None:
            raise ClusterUnavailable("the cluster has no leader")
        self._call_once(leader, path, request, bytes, CHANGE_SECONDS)

    def _call_once(
        self, member: MemberView, path: str, request: object, decode: Callable[[bytes], T], seconds: float
    ) -> T:
        """Send one request to one member.

        After an error, the next request authenticates again, because the auth token may be the cause.
        """
        try:
            return self.client.for_endpoint(normalize_endpoint(member.client_urls[0])).call_once(
                path, request, decode, seconds
            )
        except grpc.RpcError:
            self.client.discard_tokens()
            raise

    # -- hash comparison ----------------------------------------------------------------------------------------------

    def compare_member_lists(self, view: ClusterView) -> str:
        """Return which voter has another member list than ``view``, or "" if all running voters agree."""
        expected = {(each.id, each.is_learner, frozenset(each.peer_urls)) for each in view.members}
        request, decode = rpc.MemberListRequest(), rpc.MemberListResponse.FromString
        for member in (each for each in view.voters if each.is_healthy):
            listed = self._call_once(member, CLUSTER + "MemberList", request, decode, CHANGE_SECONDS).members
            if {(each.ID, each.isLearner, frozenset(each.peerURLs)) for each in listed} != expected:
                return (
                    f"the member list of {member.display_name} differs from that of another member. If this "
                    "persists, run 'pyetcd migrate replace rollback'"
                )
        return ""

    def compare_learner(self, view: ClusterView, learner: MemberView) -> str:
        """Return how a learner's own member list differs from ``view``, or "" if it is equal or cannot be read.

        A learner rejects MemberList. Its peer port may reject this client too, so its metrics are the second choice.
        """
        expected = {each.id: each.is_learner for each in view.members}
        listed = listed_members(learner.peer_urls[0], self.access)
        if not listed.keys() & expected.keys():
            ids = {id for url in learner.client_urls[:1] for id in known_member_ids(url, self.access)}
            listed = {id: expected.get(id, False) for id in ids}
        if not listed or listed == expected:
            return ""
        wrong = ", ".join(sorted({f"{id:x}" for id, _ in listed.items() ^ expected.items()}))
        return (
            f"the member list of {learner.display_name} differs from the cluster's in the members {wrong}, so it "
            "stays a learner. If this persists, run 'pyetcd migrate replace rollback'. If the cluster once had "
            "several learners, start again with a higher --max-learners"
        )

    def commit_entry(self) -> None:
        """Add an entry that changes nothing to the Raft log."""
        self.client.call(ALARM, rpc.AlarmRequest(action=rpc.AlarmRequest.GET), bytes)

    def compare_hashes(self, view: ClusterView) -> bool:
        """Compare all members' hashes at the current revision.

        Return True if the hashes match, or False if the hashes cannot be compared yet.

        Raises Diverged if the hashes differ.
        """
        revision = self.client.revision()
        members = [each for each in view.voters if each.is_healthy]
        # At the revision of a compaction, a member refuses, or returns the hash that it computed while compacting.
        # Revision 0 avoids both, but is comparable only while the cluster is idle.
        hashes = self._comparable_hashes(members, revision) or self._comparable_hashes(members, 0)
        if not hashes:
            return False
        if len({each.hash for each in hashes}) != 1:
            found = ", ".join(
                f"{member.display_name} {each.hash}" for member, each in zip(members, hashes, strict=True)
            )
            raise Diverged(
                f"the members have different hashes at revision {revision} ({found}); no member will be removed until "
                "the hashes match"
            )
        return True

    def _comparable_hashes(self, members: list[MemberView], revision: int) -> list[rpc.HashKVResponse]:
        try:
            with ThreadPoolExecutor(len(members)) as pool:
                hashes = list(pool.map(partial(self._hash, revision), members))
        except grpc.RpcError as error:
            if "has been compacted" in error_message(error):
                return []
            raise
        ranges = {(each.compact_revision, revision or each.hash_revision or each.header.revision) for each in hashes}
        return hashes if len(ranges) == 1 else []

    def _hash(self, revision: int, member: MemberView) -> rpc.HashKVResponse:
        request = rpc.HashKVRequest(revision=revision)
        return self._call_once(member, HASH_KV, request, rpc.HashKVResponse.FromString, HASH_SECONDS)


def _status_at(client: ClusterClient, url: str) -> rpc.StatusResponse | None:
    try:
        return client.for_endpoint(normalize_endpoint(url), STATUS_TIMEOUT_SECONDS).status()
    except (grpc.RpcError, MigrateError):
        return None


def _view(member: rpc.Member, status: rpc.StatusResponse | None, quota: int | None) -> MemberView:
    seen = status or rpc.StatusResponse()
    return MemberView(
        id=member.ID,
        name=member.name,
        peer_urls=tuple(member.peerURLs),
        client_urls=tuple(member.clientURLs),
        is_learner=member.isLearner,
        is_healthy=bool(seen.leader),
        applied_index=seen.raftAppliedIndex,
        version=seen.version,
        size=seen.dbSize,
        quota=quota,
    )
