"""Reuse one cluster for many test cases, and empty it between cases, because starting a cluster takes seconds."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace

import grpc
from pyetcd.pb import rpc_pb2 as rpc

from ..case_format.case import Case, Step
from ..wire.probe_endpoint import UNIMPLEMENTED, call_rpc, list_members, probe
from .cleanup import ROOT_PASSWORD, delete_users, disable_auth, disarm, empty_store, list_roles, list_users
from .multi_node_cluster import ClusterSession
from .target import ManagedTarget, Session

DEPENDS_ON_EARLIER_CASES = ("Maintenance.HashKV", "POST /v3/maintenance/hashkv")
"""Requests whose responses also depend on earlier cases."""


@dataclass
class InitialState:
    """Remembers the state of a shared cluster before a test case, and restores that state after the case.

    Attributes:
        passwords: The passwords that the case has set for the root user. The cleanup must log in as root to disable
            authentication.
        peer_urls: The original peer URLs of each member, by member ID.
    """

    channel: grpc.Channel
    passwords: list[str] = field(default_factory=list)
    peer_urls: dict[int, list[str]] = field(default_factory=dict)

    def remember(self) -> None:
        """Record the cluster's members, so that they can be restored after the case."""
        self.peer_urls = {member.ID: list(member.peerURLs) for member in list_members(self.channel)}

    def restore(self) -> None:
        """Disable authentication, undo membership changes, cancel any downgrade and empty the store.

        Raises grpc.RpcError.
        """
        disable_auth(self.channel, self.passwords)
        for member in list_members(self.channel):
            self._restore(member)
        cancel = rpc.DowngradeRequest(action=rpc.DowngradeRequest.CANCEL)
        no_downgrade = (*UNIMPLEMENTED, grpc.StatusCode.FAILED_PRECONDITION)
        call_rpc(self.channel, "Maintenance/Downgrade", cancel, rpc.DowngradeResponse, empty_if=no_downgrade)
        disarm(self.channel)
        empty_store(self.channel)
        delete_users(self.channel, list_users(self.channel), list_roles(self.channel))

    def _restore(self, member: rpc.Member) -> None:
        if member.ID not in self.peer_urls:
            remove = rpc.MemberRemoveRequest(ID=member.ID)
            call_rpc(self.channel, "Cluster/MemberRemove", remove, rpc.MemberRemoveResponse)
        elif (urls := self.peer_urls[member.ID]) != list(member.peerURLs):
            back = rpc.MemberUpdateRequest(ID=member.ID, peerURLs=urls)
            call_rpc(self.channel, "Cluster/MemberUpdate", back, rpc.MemberUpdateResponse)


class SharedClusterSession(ClusterSession):
    """A running cluster that many test cases use one after another. The cluster looks new to each case.

    Args:
        command: The command that starts a member.
        size: The number of members.
        release: A callback that makes the cluster available to the next case. It is called with this object after a
            case has ended and the cleanup has succeeded.
    """

    def __init__(self, command: str, size: int, release: Callable[[SharedClusterSession], object]) -> None:
        super().__init__(command, [], size)
        self._release = release

    def begin(self) -> None:
        """Prepare the cluster for a test case, and make the first member the leader."""
        self._caught_up_member = 0  # Any member may still lack the writes that cleaned up the previous case.
        self._make_leader(1)
        channel = self._channel(self.address)
        # Earlier cases have raised the revision. Save the offsets that make the cluster look new to this case.
        found = probe(channel).mapping
        self.mapping = replace(self.mapping, revision=found.revision, auth_revision=found.auth_revision)
        self._initial_state = InitialState(channel)
        self._initial_state.remember()

    def before_step(self, step: Step, client: str) -> None:
        self._initial_state.passwords += ROOT_PASSWORD.findall(step.request)
        super().before_step(step, client)

    def close(self) -> None:
        """Reset the cluster so that the next test case can reuse it.

        If the reset fails or a member is missing, stop the cluster instead.
        """
        try:
            self._initial_state.restore()
            member_count = len(list_members(self._initial_state.channel))
            complete = len(self._statuses()) == len(self._members) == member_count
        except grpc.RpcError:
            complete = False
        if complete:
            self._release(self)
        else:
            self.stop()


class SharedClusterTarget:
    """A test target that reuses one cluster of the server under test for many test cases.

    A case that needs its own flags, restarts or a new cluster does not use the shared cluster.
    """

    managed = True

    def __init__(self, target: ManagedTarget) -> None:
        self.name = target.name
        self._target = target
        self._idle: list[SharedClusterSession] = []

    def session(self, case: Case) -> Session:
        if case.needs or any(step.method in DEPENDS_ON_EARLIER_CASES for step in case.steps):
            return self._target.session(case)
        cluster = (
            self._idle.pop()
            if self._idle
            else SharedClusterSession(self._target.command, self._target.members, self._idle.append)
        )
        try:
            cluster.begin()
        except BaseException:
            cluster.stop()
            raise
        return cluster

    def close(self) -> None:
        while self._idle:
            self._idle.pop().stop()
