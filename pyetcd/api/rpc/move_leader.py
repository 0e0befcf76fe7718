"""The Maintenance.MoveLeader RPC, which transfers leadership (docs/protocol/cluster.md#leadership-transfer)."""

from __future__ import annotations

from functools import partial
from typing import Final

from pyetcd.api.rpc.authorization import Guard
from pyetcd.api.rpc.decode_requests import decode
from pyetcd.api.rpc.errors import fail
from pyetcd.base.event_loop_interface import abort_on_error
from pyetcd.errors import BadLeaderTransferee, NotLeader
from pyetcd.member.member import Member
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Kind, Method

POLL_SECONDS: Final = 0.05


class LeadershipService:
    """Transfers leadership to another voter, and waits for the transfer until the client's deadline."""

    def __init__(self, member: Member, guard: Guard | None = None) -> None:
        self.member = member
        self.guard = guard or Guard(member)

    def methods(self) -> list[Method]:
        """Return the service's RPCs."""
        return [Method(b"/etcdserverpb.Maintenance/MoveLeader", Kind.UNARY, self.move_leader)]

    def move_leader(self, call: Call, body: bytes) -> None:
        """Transfer leadership to another voter. The response is empty and has no header."""
        r = decode(call, rpc.MoveLeaderRequest, body)
        if r is None or not self.guard.require_root(call):
            return
        if not self.member.is_leader:
            fail(call, NotLeader())
            return
        target = self.member.membership.members.get(r.targetID)
        if target is None or target.is_learner:
            fail(call, BadLeaderTransferee())
            return
        self.member.transfer_leader(target.id)
        self._respond_when_elected(call, target.id)

    def _respond_when_elected(self, call: Call, target: int) -> None:
        """Poll until the requested member has become the leader, and then respond.

        The only timeout is the client's deadline.
        """
        if self.member.leader == target:
            call.reply(b"")
        elif call.open:
            self.member.later(POLL_SECONDS, abort_on_error(call, partial(self._respond_when_elected, call, target)))
