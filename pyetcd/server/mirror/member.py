"""A member that replicates another cluster until the cutover of a migration.

Before the cutover, an interceptor (the write gate) rejects, delays or forwards client writes. After the cutover, this
member accepts client writes, and is called the primary.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from pyetcd.api.rpc.errors import fail
from pyetcd.errors import Migrating
from pyetcd.server.interceptors import Layer
from pyetcd.server.leader_tasks import LeaderTasks
from pyetcd.server.member_builder import MemberParts
from pyetcd.server.mirror.forwarding import Forwarding
from pyetcd.server.mirror.write_gate import (
    INTERCEPTED,
    READS,
    TXN,
    RejectedStream,
    WriteGate,
    WritePolicy,
    txn_is_read_only,
)
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Code, Inbound, Kind, Method, Start

MEMBER_ADD = b"/etcdserverpb.Cluster/MemberAdd"
KEY_READS = READS | {b"/etcdserverpb.Watch/Watch", b"/v3electionpb.Election/Leader", b"/v3electionpb.Election/Observe"}
HANDED_OVER = "etcdserver: the migration has moved writes to another cluster; retry the request on that cluster"
TAKEN_OVER = "etcdserver: lease renewals are no longer forwarded after the cutover; open a new keep-alive stream"


class MirrorRole:
    """Switches a member between mirroring a migration's source cluster and accepting writes itself.

    All methods run on the event loop.
    """

    def __init__(self, parts: MemberParts, leader_tasks: LeaderTasks, *, accepts_writes: bool) -> None:
        self.parts = parts
        self.accepts_writes = accepts_writes
        self.forwarding: Forwarding | None = None
        self.admits_others = False
        self.outdated = ""  # Why the local keys must not be read. Forwarded requests still work.
        self._leader_tasks = leader_tasks
        self.gate = WriteGate(on_error=parts.loop.failed)
        parts.services.router.intercept(Layer.MIRROR, parts.services.router.methods, self._intercept)
        # Until the migration sets a policy, shortly after the ports open, a member that is not the primary holds
        # writes.
        self.gate.set_policy(WritePolicy.OPEN if accepts_writes else WritePolicy.HOLD)

    def _intercept(self, method: Method, start: Start) -> Start:
        if method.path in INTERCEPTED:
            start = self.gate.intercept(method, start)
        elif method.path == MEMBER_ADD:
            start = partial(self._add_member, start)
        return partial(self._unless_suspended, method, start)

    def _unless_suspended(self, method: Method, start: Start, call: Call, *message: bytes) -> Inbound | None:
        reason = self.parts.status.suspended
        if self.outdated and (method.path in KEY_READS or (method.path == TXN and txn_is_read_only(*message))):
            reason = reason or self.outdated
        if not reason:
            return start(call, *message)
        call.fail(Code.UNAVAILABLE, reason)
        return RejectedStream() if method.kind is Kind.BIDI else None

    def end_streams(self, text: str) -> None:
        """End all client streams with the status Unavailable and the message ``text``."""
        self.parts.services.end_streams(text)
        if self.forwarding is not None:
            self.forwarding.end_renewals(text)

    def _add_member(self, start: Callable[[Call, bytes], object], call: Call, message: bytes) -> None:
        """Handle a MemberAdd request. ``start`` is the normal handler for the request.

        While the migration can still be rolled back, this method rejects the request. A rollback makes this member
        replicate the original cluster again, and only a single node can do that.
        """
        if self.admits_others:
            start(call, message)
        else:
            fail(call, Migrating())

    def forward_to(self, forwarding: Forwarding) -> None:
        """Set the destination to which client writes are forwarded."""
        self.gate.forwarder = self.forwarding = forwarding

    def become_primary(self) -> None:
        """Start accepting client writes on this member, and enable lease expiry and auto-compaction.

        Repeated calls have no further effect.
        """
        self.parts.status.suspended = self.outdated = ""
        if not self.accepts_writes:
            self.accepts_writes = True
            self._leader_tasks.start()
        self.gate.set_policy(WritePolicy.OPEN)
        if self.forwarding is not None:
            self.forwarding.end_renewals(TAKEN_OVER)

    def become_mirror(self, policy: WritePolicy) -> None:
        """Stop accepting writes, so that the source cluster can take over again when the migration is rolled back.

        ``policy`` determines what happens to later client writes.
        """
        self.accepts_writes = False
        self.gate.set_policy(policy)
        self._leader_tasks.stop()
        self.parts.services.end_writing_streams(HANDED_OVER)
