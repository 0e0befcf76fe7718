"""etcdserverpb.Cluster: lists and changes the members (docs/protocol/membership.md).

A multi-node cluster requires the Raft extension, which is an optional native module. Without the extension, a member
cannot replicate its log, so it rejects a request to add a second voter.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from pyetcd.api.rpc.authorization import Guard
from pyetcd.api.rpc.decode_requests import decode
from pyetcd.api.rpc.errors import check_or_fail, fail
from pyetcd.api.rpc.learner_promotion import count_rejection, promote
from pyetcd.base.event_loop_interface import abort_on_error
from pyetcd.consensus.raft.conf_change import ConfChange
from pyetcd.errors import (
    EtcdError,
    NotEnoughStarted,
    SingleVoterOnly,
    UnhealthyCluster,
)
from pyetcd.member.member import Member
from pyetcd.member.proposal import Done, Result
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import varint
from pyetcd.state.apply.result import MembershipResult
from pyetcd.state.cluster import membership_changes
from pyetcd.state.cluster.membership import MemberInfo
from pyetcd.state.cluster.quorum import check_addition, check_removal
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Kind, Method

# Tags of response fields.
MEMBER: Final = b"\x12"
MEMBERS: Final = b"\x12"
MEMBERS_OF_ADD: Final = b"\x1a"

NewMember = Callable[[Iterable[str], bool], MemberInfo]
"""Creates a member with a new ID from its peer URLs and its learner flag. Raises BadMemberURLs."""


class ClusterService:
    """The Cluster service, whose response headers contain no revision.

    ``strict`` is the value of --strict-reconfig-check.
    """

    def __init__(self, member: Member, new_member: NewMember, *, strict: bool, guard: Guard | None = None) -> None:
        self.member = member
        self.guard = guard or Guard(member)
        self.membership = member.membership
        self.new_member = new_member
        self.strict = strict

    def methods(self) -> list[Method]:
        """Return the service's RPCs."""
        prefix = b"/etcdserverpb.Cluster/"
        return [
            Method(prefix + b"MemberList", Kind.UNARY, self.member_list),
            Method(prefix + b"MemberAdd", Kind.UNARY, self.member_add),
            Method(prefix + b"MemberRemove", Kind.UNARY, self.member_remove),
            Method(prefix + b"MemberUpdate", Kind.UNARY, self.member_update),
            Method(prefix + b"MemberPromote", Kind.UNARY, self.member_promote),
        ]

    def member_list(self, call: Call, body: bytes) -> None:
        r = decode(call, rpc.MemberListRequest, body)
        if r is None:
            return
        if r.linearizable:
            self.member.linearizable(partial(self._list, call), call)
        else:
            self._list(call, None)

    def _list(self, call: Call, error: EtcdError | None) -> None:
        try:
            self.guard.check_authenticated(call)
        except EtcdError as refused:
            error = error or refused
        if error is not None:
            fail(call, error)
        else:
            call.reply(self.member.header(0) + encode_members(MEMBERS, self.membership.sorted()))

    # -- changes ------------------------------------------------------------------------------------------------

    def member_add(self, call: Call, body: bytes) -> None:
        r = decode(call, rpc.MemberAddRequest, body)
        if r is None:
            return
        try:
            new = self.new_member(r.peerURLs, r.isLearner)
            self.guard.check_root(call)
        except EtcdError as error:
            fail(call, error)
            return
        self.member.peers.prepare_member_add(abort_on_error(call, partial(self._propose_addition, call, new)))

    def _propose_addition(self, call: Call, new: MemberInfo) -> None:
        """Propose adding the member ``new`` to the cluster.

        The request fails without being proposed in two cases:

        - The addition would put the quorum at risk.
        - ``new`` would be a second voter, and the native Raft extension that multi-node clusters need is missing.
        """
        change = membership_changes.addition(new)
        try:
            if self.strict:
                check_addition(self.membership, new, self._active_for)
            membership_changes.check(self.membership, change)
        except (SingleVoterOnly, NotEnoughStarted, UnhealthyCluster) as error:
            self._log_rejection("add", new.id, error)
            fail(call, error)
            return
        except EtcdError:
            # As in etcd, any other invalid addition is proposed, and fails when it is applied.
            pass
        self._propose(call, change, partial(self._respond_add, call, new))

    def member_remove(self, call: Call, body: bytes) -> None:
        r = decode(call, rpc.MemberRemoveRequest, body)
        if r is None or not self.guard.require_root(call):
            return
        try:
            check_removal(self.membership, r.ID, self._active_for, strict=self.strict)
        except (NotEnoughStarted, UnhealthyCluster) as error:
            self._log_rejection("remove", r.ID, error)
            fail(call, error)
        else:
            self._propose(call, membership_changes.removal(r.ID))

    def _log_rejection(self, action: str, member: int, error: EtcdError) -> None:
        """Log a membership change that was rejected to protect the quorum, with etcd's message."""
        if isinstance(error, UnhealthyCluster):
            peers = "majority" if action == "add" else "all"
            reason = f"local member has not been connected to {peers} peers, reconfigure breaks active quorum"
        elif isinstance(error, NotEnoughStarted):
            reason = "not enough healthy members"
        else:
            return
        ids = {"local-member-id": f"{self.member.id:x}", f"requested-member-{action}": f"{member:x}"}
        self.member.log.warn(f"rejecting member {action} request; {reason}", ids)

    def _active_for(self, member: int) -> float:
        return math.inf if member == self.member.id else self.member.peers.active_for(member)

    def member_update(self, call: Call, body: bytes) -> None:
        """Handle a MemberUpdate request by proposing the new peer URLs to Raft.

        The URLs are validated unless this member updates itself and has no peer that would connect to them.
        """
        # etcd never validates the URLs. An invalid URL is harmless for a single node, so pyetcd accepts it too. In a
        # cluster, it makes the updated member unreachable, and the other etcd members crash at every start.
        r = decode(call, rpc.MemberUpdateRequest, body)
        if r is None or not self.guard.require_root(call):
            return
        members = self.membership.members
        has_peer = any(m.id != self.member.id and (m.name or not m.is_learner) for m in members.values())
        needs_check = r.ID in members and (has_peer or self.member.id != r.ID)
        if not needs_check or check_or_fail(call, self.new_member, r.peerURLs, False):
            self._propose(call, membership_changes.update(r.ID, tuple(r.peerURLs)))

    def member_promote(self, call: Call, body: bytes) -> None:
        r = decode(call, rpc.MemberPromoteRequest, body)
        if r is None:
            return
        try:
            self.guard.check_root(call)
        except EtcdError as error:
            count_rejection(self.member, error)
            fail(call, error)
            return
        respond = partial(self._respond, call)
        cancel = promote(self.member, r.ID, respond, call, strict=self.strict, authorization=_token(call))
        if cancel is not None:
            call.on_cancel = cancel

    def _propose(self, call: Call, change: ConfChange, done: Done | None = None) -> None:
        self.member.propose_conf_change(change, abort_on_error(call, done or partial(self._respond, call)), call)

    def _respond(self, call: Call, result: Result) -> None:
        if isinstance(result, MembershipResult):
            call.reply(self.member.header(0) + encode_members(MEMBERS, result.members))
        else:
            assert isinstance(result, EtcdError)
            fail(call, result)

    def _respond_add(self, call: Call, new: MemberInfo, result: Result) -> None:
        if isinstance(result, MembershipResult):
            call.reply(
                self.member.header(0) + encode_members(MEMBER, [new]) + encode_members(MEMBERS_OF_ADD, result.members)
            )
        else:
            self._respond(call, result)


def _token(call: Call) -> str:
    metadata = call.metadata
    return (metadata.get(b"token") or metadata.get(b"authorization") or b"").decode("latin-1")


def encode_members(tag: bytes, members: Iterable[MemberInfo]) -> bytes:
    """Encode each member as one field of a Cluster response."""
    rows = [
        rpc.Member(
            ID=m.id, name=m.name, peerURLs=m.peer_urls, clientURLs=m.client_urls, isLearner=m.is_learner
        ).SerializeToString()
        for m in members
    ]
    return b"".join(tag + varint(len(row)) + row for row in rows)
