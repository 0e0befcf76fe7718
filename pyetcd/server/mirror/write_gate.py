"""The write gate, which rejects, holds or forwards client writes while this member mirrors another cluster.

The gate lets reads through. While writes are forwarded, linearizable reads first wait until this member has caught up
with the source cluster.

The current WritePolicy determines what the gate does with a write. A held write waits in a queue. When the policy
allows writes again, the held writes proceed in arrival order. If the policy changes to REFUSE instead, the held writes
are rejected.

The gate is an optional interceptor, so it adds no overhead to a member that does not install it.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum
from functools import partial
from typing import Protocol

from google.protobuf.message import DecodeError

from pyetcd.api.rpc.errors import fail
from pyetcd.base.event_loop_interface import WaitingCall
from pyetcd.errors import Fenced
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.nesting_limit import parse_txn
from pyetcd.server.mirror.waiting_requests import WaitingRequests
from pyetcd.state.apply.txn import is_read_only, is_serializable
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Inbound, Kind, Method, Start

TXN = b"/etcdserverpb.KV/Txn"
WRITES = frozenset(
    (
        *(b"/etcdserverpb.KV/" + name for name in (b"Put", b"DeleteRange", b"Txn", b"Compact")),
        *(b"/etcdserverpb.Lease/" + name for name in (b"LeaseGrant", b"LeaseRevoke", b"LeaseKeepAlive")),
        *(b"/v3lockpb.Lock/" + name for name in (b"Lock", b"Unlock")),
        *(b"/v3electionpb.Election/" + name for name in (b"Campaign", b"Proclaim", b"Resign")),
        *(
            b"/etcdserverpb.Auth/" + name
            for name in (
                b"AuthEnable", b"AuthDisable", b"UserAdd", b"UserDelete", b"UserChangePassword", b"UserGrantRole",
                b"UserRevokeRole", b"RoleAdd", b"RoleDelete", b"RoleGrantPermission", b"RoleRevokePermission",
            )
        ),
    )
)  # fmt: skip
"""The gRPC methods that modify replicated data."""
READS = frozenset((b"/etcdserverpb.KV/Range", b"/etcdserverpb.KV/RangeStream"))
"""The gRPC methods that are linearizable unless the request asks for a serializable read."""
LEASE_QUERIES = frozenset((b"/etcdserverpb.Lease/LeaseTimeToLive", b"/etcdserverpb.Lease/LeaseLeases"))
"""Leases change without a new revision, so waiting for the source's revision would not make these reads current."""
INTERCEPTED = WRITES | READS | LEASE_QUERIES


class WritePolicy(Enum):
    """How client writes are handled during a migration: accepted, rejected, held, throttled or forwarded."""

    OPEN = "open"  # all requests pass
    REFUSE = "refuse"
    HOLD = "hold"  # writes wait until the policy changes
    SLOW = "slow"  # writes wait for ``release_held``, and all other requests pass
    FORWARD = "forward"  # writes go to the source cluster


HOLDING = (WritePolicy.HOLD, WritePolicy.SLOW)
SECONDARY_POLICIES = (WritePolicy.FORWARD, WritePolicy.HOLD)
"""The write policies under which the other cluster may be accepting writes, so that local data may be out of date."""


class Forwarder(Protocol):
    """Forwards writes to the source cluster."""

    def unary(self, call: Call, path: bytes, message: bytes, fallback: Callable[[], object] | None = None) -> None:
        """Forward a request, and respond to ``call`` with the source cluster's response.

        ``fallback`` answers the request instead if authentication is enabled or the forwarded request fails.
        """

    def stream(self, call: Call, path: bytes) -> Inbound:
        """Forward a streaming RPC to the source cluster, and relay the responses to the client."""

    def read(self, call: Call, action: Callable[[], object], size: int) -> None:
        """Run ``action`` once this member has caught up with the source cluster.

        The member must have every write that the source cluster acknowledged before the RPC ``call`` arrived.
        ``size`` is the number of bytes that the waiting request occupies.
        """


def _raise(error: Exception, _call: WaitingCall | None) -> None:
    raise error


class WriteGate:
    """An interceptor that allows, rejects, delays or forwards each client write, as the current WritePolicy says.

    Args:
        forwarder: The object that forwards writes to the cluster that this member replicates.
        on_error: A callback that runs if handling a delayed write raises an exception. It receives the exception and
            the client's call.
    """

    def __init__(
        self,
        forwarder: Forwarder | None = None,
        on_error: Callable[[Exception, WaitingCall | None], object] = _raise,
    ) -> None:
        self._on_error = on_error
        self.policy = WritePolicy.REFUSE
        self.forwarder = forwarder
        self._waiting = WaitingRequests()

    def intercept(self, method: Method, start: Start) -> Start:
        """Wrap the handler of a gRPC method, so that the current write policy applies to each request.

        The constant INTERCEPTED lists the methods that are wrapped.
        """
        if method.path in READS:
            return partial(self._read, range_is_serializable, start)
        if method.path in LEASE_QUERIES:
            return partial(self._query_leases, method, start)
        return partial(self._stream if method.kind is Kind.BIDI else self._unary, method, start)

    def set_policy(self, policy: WritePolicy) -> None:
        """Change how the gate handles client writes.

        Writes that are already waiting are handled under the new policy. They keep waiting if that policy is HOLD or
        SLOW.
        """
        self.policy = policy
        if policy not in HOLDING:
            self._retry_held(len(self._waiting))

    def release_held(self, count: int) -> None:
        """Let up to ``count`` of the waiting write requests proceed, oldest first."""
        policy, self.policy = self.policy, WritePolicy.OPEN
        self._retry_held(count)
        self.policy = policy

    def _retry_held(self, count: int) -> None:
        for call in self._waiting.calls()[:count]:
            try:
                self._waiting.run(call)
            except Exception as error:
                self._on_error(error, call)

    def _unary(self, method: Method, start: Start, call: Call, message: bytes) -> None:
        policy = self.policy
        if policy is WritePolicy.OPEN:
            start(call, message)
        elif method.path == TXN and txn_is_read_only(message):
            self._read(txn_is_serializable, start, call, message)
        elif policy is WritePolicy.FORWARD and self.forwarder is not None:
            self.forwarder.unary(call, method.path, message)
        elif policy in HOLDING:
            self._queue(partial(self._unary, method, start), call, message)
        else:
            fail(call, Fenced())

    def _query_leases(self, method: Method, start: Start, call: Call, message: bytes) -> None:
        if self.policy is WritePolicy.FORWARD and self.forwarder is not None:
            self.forwarder.unary(call, method.path, message, partial(start, call, message))
        else:
            start(call, message)

    def _queue(self, retry: Callable[[Call, bytes], None], call: Call, message: bytes) -> None:
        self._waiting.admit(call, len(message), partial(retry, call, message))

    def _read(self, wants_serializable: Callable[[bytes], bool], start: Start, call: Call, message: bytes) -> None:
        if self.policy not in SECONDARY_POLICIES or wants_serializable(message):
            start(call, message)
        elif self.forwarder is not None:
            self.forwarder.read(call, partial(start, call, message), len(message))
        else:  # there is no forwarder yet
            self._queue(partial(self._read, wants_serializable, start), call, message)

    def _stream(self, method: Method, start: Start, call: Call) -> Inbound | None:
        if self.policy in (WritePolicy.OPEN, WritePolicy.SLOW):
            return start(call)
        if self.policy in SECONDARY_POLICIES and self.forwarder is not None:  # renewals do not change the revision
            return self.forwarder.stream(call, method.path)
        fail(call, Fenced())
        return RejectedStream()


class RejectedStream:
    """The handler for a stream that has been rejected. The handler ignores all further input."""

    def message(self, body: bytes) -> None:
        """Ignore the client's message, because this stream was rejected and has already ended."""

    def half_close(self) -> None:
        """Do nothing, because the stream has ended."""


def txn_is_read_only(message: bytes) -> bool:
    """Return whether an encoded transaction is read-only.

    An invalid message counts as read-only, so that it is not blocked as a write. The KV service then rejects the
    message.
    """
    try:
        return is_read_only(parse_txn(rpc.TxnRequest, message))
    except DecodeError:
        return True


def range_is_serializable(message: bytes) -> bool:
    """Return whether an encoded RangeRequest asks for a serializable (not linearizable) read."""
    try:
        return rpc.RangeRequest.FromString(message).serializable
    except DecodeError:
        # Let the message through, so that the KV service rejects it.
        return True


def txn_is_serializable(message: bytes) -> bool:
    """Return whether a read-only TxnRequest message asks only for serializable (not linearizable) reads."""
    try:
        return is_serializable(parse_txn(rpc.TxnRequest, message))
    except DecodeError:
        return True
