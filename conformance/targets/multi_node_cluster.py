"""Run a multi-node cluster for one test case.

The steps of the case can kill and restart members and choose the leader.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress

import grpc
from google.protobuf.message import Message
from pyetcd.launch.etcd_cluster import form_cluster, start_members
from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.launch.polling import poll
from pyetcd.launch.program import NotReady
from pyetcd.pb import rpc_pb2 as rpc

from ..case_format.case import Step, StepKind
from ..case_format.id_mapping import IdMapping
from ..case_format.text_format import MEMBER_ID
from ..wire.client import Credentials, ResponseT, close_channel, connect
from ..wire.probe_endpoint import call_rpc
from .cleanup import ROOT_PASSWORD, root_token
from .server_process import START_SECONDS

ELECTION = ("--heartbeat-interval=200", "--election-timeout=2000")
"""Long timeouts, so that a busy machine does not cause elections."""
AGREE_SECONDS, POLL_SECONDS = 60.0, 0.05
CONNECTED_SECONDS = 7.0
"""The wait between a start and a membership change. etcd considers a member connected only after five seconds."""
MEMBER_STEP_KINDS = (StepKind.KILL, StepKind.START, StepKind.LEAD)
LINEARIZABLE_METHODS = {"KV.Range", "KV.RangeStream", "KV.Put", "KV.DeleteRange", "KV.Txn"}
"""Requests that see all earlier acknowledged writes on any member, unless they are serializable."""


def is_served_locally(step: Step) -> bool:
    """Return whether a member might respond to the step's request from its local state, without asking the leader.

    The result is False only for requests that are known to be linearizable. These are ranges, puts, deletes and
    non-empty transactions, provided that they do not use the ``serializable`` option. They must not have a token
    either, because a member checks it against its own state, in which authentication may still be disabled.
    """
    is_empty = step.method == "KV.Txn" and "request_" not in step.request
    # A request that is given as raw bytes is not decoded here, so it might be serializable.
    may_be_serializable = "serializable" in step.request or step.request.startswith("raw")
    return step.method not in LINEARIZABLE_METHODS or may_be_serializable or is_empty or "token" in step.options


class ClusterSession:
    """A test session that starts a new cluster for one test case.

    The members are numbered from 1 in order of member ID. Member 1 is the leader until a step changes the leader.

    A test case gives each of its clients a name, and the number in that name selects a member. For example, client
    ``b2`` connects to member 2. Client ``b`` has no number, so it connects to member 1.

    A member responds to some requests from its local state, which can lag behind the leader. Before sending such a
    request, the session makes the member catch up with all acknowledged writes.
    """

    credentials: Credentials | None = None
    keeps_logs = False
    _token = ""  # root's token, while authentication is enabled

    def __init__(self, command: str, flags: list[str], size: int) -> None:
        self._members = [EtcdProcess(command) for _ in range(size)]
        # These names are distinct from all names in the cases.
        form_cluster({f"member-{number}": each for number, each in enumerate(self._members)}, *ELECTION, *flags)
        self._channels: dict[str, grpc.Channel] = {}
        self._passwords: list[str] = []  # the passwords that the case has set for root
        self._caught_up_member = 0  # the member that is known to have all acknowledged writes
        self._leader = self._term = 0
        try:
            self._start_all()
            self.mapping = self._map_members()
            self._make_leader(1)
        except BaseException:
            self.stop()
            raise
        self.address = self.address_of("")

    def _start_all(self) -> None:
        start_members(self._members, START_SECONDS)
        self._started = time.monotonic()

    def _map_members(self) -> IdMapping:
        """Sort the members by ID, and return a mapping that translates their IDs, names and URLs to fixed values.

        The expected responses in the test cases use those fixed values, such as the name ``m1``.
        """
        with connect(self._members[0].endpoint) as channel:
            found = call_rpc(
                channel, "Cluster/MemberList", rpc.MemberListRequest(linearizable=True), rpc.MemberListResponse
            )
        order = [member.peerURLs[0] for member in found.members]
        self._members.sort(key=lambda member: order.index(member.advertised.peer))
        mapping = IdMapping(cluster_id=found.header.cluster_id, member_id=found.members[0].ID)
        for number, member in enumerate(found.members, 1):
            mapping.members[member.ID] = MEMBER_ID + number - 1
            urls = (member.clientURLs[0], f"http://m{number}:2379"), (member.peerURLs[0], f"http://m{number}:2380")
            mapping.names.update({member.name: f"m{number}", **dict(urls)})
        return mapping

    # -- the Session interface ---------------------------------------------------------------------------------------

    def address_of(self, client: str) -> str:
        """Return the address to which the named client connects. For example, client ``b2`` connects to member 2.

        If that member is down, return the address of the first running member.
        """
        wanted = self._members[_member_number(client) - 1]
        return wanted.endpoint if wanted.process else self._members[self._running()[0] - 1].endpoint

    def before_step(self, step: Step, client: str) -> None:
        self._passwords += ROOT_PASSWORD.findall(step.request)
        number = _member_number(client)
        if number != self._caught_up_member:
            self._caught_up_member = 0  # a linearizable request can be rejected before it reaches the leader
            if step.kind not in MEMBER_STEP_KINDS and is_served_locally(step):
                self._catch_up(self.address_of(client))
                self._caught_up_member = number
        if step.method in ("Cluster.MemberAdd", "Cluster.MemberRemove"):
            time.sleep(max(0, self._started + CONNECTED_SECONDS - time.monotonic()))

    def _catch_up(self, address: str) -> None:
        """Send a linearizable read to the member at ``address``, so that the member applies all committed writes.

        Errors are ignored, because the member catches up even if it then rejects the read (for example, because the
        request has no auth token).
        """
        with suppress(grpc.RpcError):
            call_rpc(
                self._channel(address), "KV/Range", rpc.RangeRequest(key=b"\0", count_only=True), rpc.RangeResponse
            )

    def restart(self) -> None:
        for member in self._members:
            member.stop()
        self._start_all()
        self._caught_up_member = 0
        self._make_leader(1)

    def run_member_step(self, step: Step) -> None:
        """Kill a member, start a member, or make a member the leader, as ``step`` specifies.

        The method ignores a kill step while any member is down.
        """
        self._caught_up_member, member = 0, self._members[step.member - 1]
        if step.kind is StepKind.LEAD:
            self._make_leader(step.member)
        elif step.kind is StepKind.START and member.process is None:
            member.start(START_SECONDS)
            self._started = time.monotonic()
        elif step.kind is StepKind.KILL and len(self._running()) == len(self._members):
            # Kill only one member at a time. A second kill could cost the quorum, and a differential test cannot
            # compare the responses of clusters without a quorum.
            member.kill()
            self._make_leader(self._leader if self._leader != step.member else self._running()[0])

    def _running(self) -> list[int]:
        return [number for number, member in enumerate(self._members, 1) if member.process is not None]

    def _make_leader(self, number: int) -> None:
        """Make member ``number`` the leader, and wait until all running members report it as the leader."""
        wanted = [*self.mapping.members][number - 1]

        def leads() -> bool:
            found = self._statuses()
            if {status.leader for status in found} == {wanted}:
                self._leader, self._term = number, found[0].raftTerm
                return True
            for status in found:
                if status.leader == status.header.member_id:
                    self._move_leader(status.leader, wanted)
            return False

        _eventually(leads, f"member {number} did not become the leader within {AGREE_SECONDS:.0f} s")

    def _move_leader(self, leader: int, wanted: int) -> None:
        channel = self._channel(self._members[[*self.mapping.members].index(leader)].endpoint)
        move = rpc.MoveLeaderRequest(targetID=wanted)
        with suppress(grpc.RpcError):
            self._call_as_root(channel, "Maintenance/MoveLeader", move, rpc.MoveLeaderResponse)

    def had_unexpected_election(self) -> bool:
        """Return whether the cluster held a leader election that the test case did not request."""
        return any(status.raftTerm != self._term for status in self._statuses())

    def _statuses(self) -> list[rpc.StatusResponse]:
        """Return the status of all running members, or an empty list if any of them does not respond."""
        addresses = [self._members[number - 1].endpoint for number in self._running()]
        try:
            return [
                self._call_as_root(
                    self._channel(address), "Maintenance/Status", rpc.StatusRequest(), rpc.StatusResponse
                )
                for address in addresses
            ]
        except grpc.RpcError:
            return []

    def _call_as_root(
        self, channel: grpc.Channel, path: str, request: Message, response_type: type[ResponseT]
    ) -> ResponseT:
        """Send a request as root, with a new token if the previous token has expired. Raises grpc.RpcError."""
        try:
            return call_rpc(channel, path, request, response_type, token=self._token)
        except grpc.RpcError:
            if not self._passwords:
                raise
            self._token = root_token(channel, self._passwords)
            return call_rpc(channel, path, request, response_type, token=self._token)

    def _channel(self, address: str) -> grpc.Channel:
        if address not in self._channels:
            self._channels[address] = connect(address)
        return self._channels[address]

    def logs(self) -> list[str]:
        return [member.log_text() for member in self._members]

    def close(self) -> None:
        self.stop()

    def stop(self) -> None:
        """Stop all members, even if the start was incomplete."""
        for channel in self._channels.values():
            close_channel(channel)
        for member in self._members:
            member.close()


def _member_number(client: str) -> int:
    return int(client[-1]) if client[-1:].isdigit() else 1


def _eventually(condition: Callable[[], bool], problem: str) -> None:
    if not poll(condition, AGREE_SECONDS, POLL_SECONDS):
        raise NotReady(problem)
