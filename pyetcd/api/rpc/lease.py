"""The etcdserverpb.Lease service, which grants, revokes, renews, queries and lists leases
(docs/protocol/lease.md#lease-calls).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from google.protobuf.message import DecodeError

from pyetcd.api.rpc.authorization import Guard
from pyetcd.api.rpc.decode_requests import STREAM, decode
from pyetcd.api.rpc.errors import check_or_fail, fail
from pyetcd.api.rpc.lease_forwarding import LeaseForwarder
from pyetcd.api.rpc.lease_renewal import LATER, Renewal, renew_immediately
from pyetcd.api.rpc.proposal_result import send_result
from pyetcd.api.rpc.quota import fits_quota
from pyetcd.base.event_loop_interface import abort_on_error
from pyetcd.errors import EtcdError, NotPrimaryLessor, TooManyRequests
from pyetcd.member.member import Member
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import varint
from pyetcd.pb.varint_overflow import overflows
from pyetcd.state.lease.lease import NO_LEASE
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Code, Kind, Method

MAX_CACHED_REQUESTS: Final = 4096
"""The size of the cache of decoded renewals. Clients renew the same leases repeatedly, often on new streams."""
MAX_CACHED_REQUEST_BYTES: Final = 11
"""The maximum size in bytes of a request that contains only an ID. Larger requests are not cached."""
FORWARDED_PER_STREAM: Final = 256
"""The number of renewals that a stream may always forward concurrently. Go clients use one stream for all leases."""
SHARED_FORWARDED: Final = 4096
"""A stream may forward more renewals while all streams together have fewer than this many in progress."""
SHARED_ON_LEADER: Final = 256
"""On the leader, a stream may start a second renewal while all streams together have fewer than this many in progress.

This number does not limit the throughput, because a quorum's confirmation also covers the queued renewals.
"""
MAX_QUEUED_RENEWALS: Final = (32 << 20) // 200
"""The number of renewals that may be queued on all streams together, which is 32 MiB at about 200 bytes each."""
_SHORT_QUEUE: Final = 16
"""A stream may always queue this many renewals, so that another client's backlog does not make the stream fail."""
_RENEWALS_PER_ITERATION: Final = 512

_INT63: Final = (1 << 63) - 1
_parse_keep_alive: Final = rpc.LeaseKeepAliveRequest.FromString


class LeaseService:
    """The Lease service.

    Grants and revocations go through the Raft log. Renewals and queries go directly to the lessor, the component that
    tracks leases.
    """

    def __init__(self, member: Member, guard: Guard | None = None) -> None:
        self.member = member
        self.guard = guard or Guard(member)
        self.leader = LeaseForwarder(member)
        self.quota = member.machine.quota
        self.sessions: dict[KeepAliveSession, None] = {}
        self.queued_renewals = self.started_renewals = 0
        self.request_cache: dict[bytes, tuple[int, bytes]] = {}

    def methods(self) -> list[Method]:
        """Return the service's RPCs."""
        prefix = b"/etcdserverpb.Lease/"
        return [
            Method(prefix + b"LeaseGrant", Kind.UNARY, self.grant),
            Method(prefix + b"LeaseRevoke", Kind.UNARY, self.revoke),
            Method(prefix + b"LeaseKeepAlive", Kind.BIDI, self.keep_alive),
            Method(prefix + b"LeaseTimeToLive", Kind.UNARY, self.time_to_live),
            Method(prefix + b"LeaseLeases", Kind.UNARY, self.leases),
        ]

    def end_all(self, code: Code, text: str, *, only_require_leader: bool = False) -> None:
        """End all keep-alive streams with the gRPC status ``code`` and the message ``text``, for example at shutdown.

        If ``only_require_leader`` is true, end only the streams whose clients require the cluster to have a leader.
        """
        for session in list(self.sessions):
            if not only_require_leader or session.call.metadata.requires_leader:
                session.closed()
                session.call.fail(code, text)

    # -- through the log ----------------------------------------------------------------------------------------

    def grant(self, call: Call, body: bytes) -> None:
        r = decode(call, rpc.LeaseGrantRequest, body)
        if r is None or (self.quota.near_limit and not fits_quota(self.guard, call, "lease_grant", r)):
            return
        if r.ID == NO_LEASE:
            while r.ID == NO_LEASE:
                r.ID = self.member.next_request_id() & _INT63
            body = r.SerializeToString()
        self._propose(call, "lease_grant", body, r)

    def revoke(self, call: Call, body: bytes) -> None:
        r = decode(call, rpc.LeaseRevokeRequest, body)
        if r is not None:
            self._propose(call, "lease_revoke", body, r)

    def _propose(self, call: Call, field: str, body: bytes, r: Any) -> None:
        if self.guard.require_user(call):
            self.guard.propose(call, field, body, r, partial(send_result, self.member, call))

    # -- queries ------------------------------------------------------------------------------------------------

    def time_to_live(self, call: Call, body: bytes) -> None:
        """Respond with the TTL of a lease. A missing lease has TTL -1 and is not an error."""
        r = decode(call, rpc.LeaseTimeToLiveRequest, body)
        if r is None:
            return
        if self.member.auth.enabled and not check_or_fail(call, self._check_time_to_live, call, r):
            return
        r = rpc.LeaseTimeToLiveRequest(ID=r.ID, keys=r.keys)  # A waiting request must not hold unknown fields.
        leadership = self.member.leadership
        if leadership.is_caught_up():
            self._read_time_to_live(call, r, None)
        elif leadership.is_primary:
            leadership.when_caught_up(partial(self._read_time_to_live, call, r), call)
        else:
            self._forward_time_to_live(call, r)

    def _check_time_to_live(self, call: Call, r: rpc.LeaseTimeToLiveRequest) -> None:
        self.guard.check_authenticated(call)
        if r.keys:
            self.guard.check_lease_keys_readable(call, [r.ID])

    def _read_time_to_live(self, call: Call, r: rpc.LeaseTimeToLiveRequest, error: EtcdError | None) -> None:
        """Look up a lease in this member's own lease table, and respond to the LeaseTimeToLive request ``r``.

        This member must first have applied all committed log entries. If waiting for those entries failed, ``error`` is
        the reason, and the request fails. If this member is no longer the leader, the request is forwarded to the
        leader.
        """
        member = self.member
        try:
            if error is not None:
                raise error
            if member.auth.enabled:  # keys may have been attached during the wait
                self._check_time_to_live(call, r)
            found = member.lessor.time_to_live(r.ID, member.now(), r.keys)
        except NotPrimaryLessor:
            self._forward_time_to_live(call, r)
            return
        except EtcdError as refusal:
            fail(call, refusal)
            return
        response = rpc.LeaseTimeToLiveResponse(ID=r.ID, TTL=-1)
        if found is not None:
            response.grantedTTL, response.TTL, keys = found
            response.keys.extend(keys)
        self._respond_time_to_live(call, response)

    def _forward_time_to_live(self, call: Call, r: rpc.LeaseTimeToLiveRequest) -> None:
        call.on_cancel = self.leader.time_to_live(r, abort_on_error(call, partial(self._respond_time_to_live, call)))

    def _respond_time_to_live(self, call: Call, response: rpc.LeaseTimeToLiveResponse | EtcdError) -> None:
        if isinstance(response, EtcdError):
            fail(call, response)
        else:
            call.reply(self.member.header(self.member.store.revision) + response.SerializeToString())

    def leases(self, call: Call, body: bytes) -> None:
        if decode(call, rpc.LeaseLeasesRequest, body) is None:
            return
        member = self.member
        ids = member.lessor.leases(member.now())
        if member.auth.enabled and not check_or_fail(call, self.guard.check_lease_keys_readable, call, ids):
            return
        pieces = [member.header(member.store.revision)]
        for id in ids:
            status = b"\x08" + varint(id)
            pieces.append(b"\x12" + varint(len(status)) + status)
        call.reply(b"".join(pieces))

    # -- renewals -----------------------------------------------------------------------------------------------

    def keep_alive(self, call: Call) -> KeepAliveSession:
        session = KeepAliveSession(self, call)
        self.sessions[session] = None
        return session

    def decode_and_cache(self, body: bytes) -> tuple[int, bytes]:
        """Decode a keep-alive request, and cache the result so that the same request need not be decoded again.

        Return the lease ID in two forms: as an integer, and encoded as the ``ID`` field of the response. Raises
        DecodeError if ``body`` is not a valid LeaseKeepAliveRequest, or contains a varint that exceeds 64 bits.
        """
        id = _parse_keep_alive(body).ID
        if overflows(body, rpc.LeaseKeepAliveRequest):
            raise DecodeError("a varint in the request exceeds 64 bits")
        known = (id, b"\x10" + varint(id) if id else b"")
        if len(body) <= MAX_CACHED_REQUEST_BYTES:
            if len(self.request_cache) >= MAX_CACHED_REQUESTS:
                self.request_cache.clear()
            self.request_cache[body] = known
        return known


class _StartedRenewal:
    """A renewal whose response has not been sent. ``result`` is the TTL or an error, or None until it is known."""

    __slots__ = ("answered", "cancel", "id", "response_prefix", "result")

    def __init__(self, id: int, response_prefix: bytes) -> None:
        self.id = id
        self.response_prefix = response_prefix
        self.result: int | EtcdError | None = None
        self.answered = 0.0  # when the result arrived, unless it was immediate
        self.cancel: Callable[[], None] | None = None


class KeepAliveSession:
    """The handler of one LeaseKeepAlive stream, which responds to the renewal requests in the order of arrival.

    Renewals that have to wait (see :class:`Renewal`) run concurrently up to a limit, and further renewals are queued.
    After the client half-closes the stream, the stream ends when all requests have been answered.
    """

    __slots__ = ("_ended", "_is_resuming", "_member", "_service", "_started", "_waiting", "call")

    def __init__(self, service: LeaseService, call: Call) -> None:
        self._service = service
        self._member = service.member
        self.call = call
        # Both queues are created when they are first needed. A waiting item has the arguments of _renew.
        self._waiting: deque[tuple[int, bytes, float]] | None = None
        self._started: deque[_StartedRenewal] | None = None
        self._ended = self._is_resuming = False
        call.on_cancel = self.closed

    def message(self, body: bytes) -> None:
        if not self.call.open:
            return
        service = self._service
        known = service.request_cache.get(body)
        if known is None:
            try:
                known = service.decode_and_cache(body)
            except DecodeError:
                self.closed()
                decode(self.call, rpc.LeaseKeepAliveRequest, body, STREAM)
                return
        id, echo = known
        member = self._member
        # Build the header before renewing, so that its revision is not later than a revocation that wins the race.
        response_prefix = member.header(member.store.revision) + echo
        if self._waiting or (self._started and not self._may_start()):
            self._enqueue(id, response_prefix)
        else:
            self._renew(id, response_prefix, member.now())

    def half_close(self) -> None:
        self._ended = True
        if not self._waiting and not self._started:
            self.closed()
            self.call.finish()

    def closed(self) -> None:
        """Clean up after the client or the server has ended the stream."""
        self._service.sessions.pop(self, None)
        if self._waiting:
            self._service.queued_renewals -= len(self._waiting)
        if self._started:
            self._service.started_renewals -= len(self._started)
            for renewal in self._started:
                if renewal.cancel is not None:
                    renewal.cancel()
                    renewal.cancel = None
        self._waiting = None
        self._started = None
        self.call.on_cancel = None

    def _enqueue(self, id: int, response_prefix: bytes) -> None:
        now = self._member.now()
        if self._member.lessor.primary:
            try:
                self._permit(id)
                self._member.lessor.postpone_expiry(id, now)
            except EtcdError:
                """The client receives the error when it is this renewal's turn."""
        if self._waiting is None:
            self._waiting = deque()
        if self._service.queued_renewals >= MAX_QUEUED_RENEWALS and len(self._waiting) >= _SHORT_QUEUE:
            self._respond(response_prefix, TooManyRequests())
        else:
            self._waiting.append((id, response_prefix, now))
            self._service.queued_renewals += 1

    def _is_follower(self) -> bool:
        return not (self._member.lessor.primary or self._member.engine.is_single_node)

    def _may_start(self) -> bool:
        if not self._started:
            return True
        if self._is_follower():
            return len(self._started) < FORWARDED_PER_STREAM or self._service.started_renewals < SHARED_FORWARDED
        return self._service.started_renewals < SHARED_ON_LEADER

    def _renew(self, id: int, response_prefix: bytes, arrived: float) -> None:
        """Renew the lease ``id``, and send the keep-alive response now or when it is this renewal's turn.

        ``response_prefix`` contains the encoded response fields that precede the TTL.
        """
        member = self._member
        try:
            if member.auth.enabled:
                self._service.guard.check_renewal(self.call, id)
            ttl = renew_immediately(member, id, arrived)
        except EtcdError as error:
            self._track(id, response_prefix).result = error
        else:
            if not ttl:
                self._start(self._track(id, response_prefix), arrived)
            elif self._started:
                self._track(id, response_prefix).result = ttl
            else:
                self.call.send(response_prefix + b"\x18" + varint(ttl))
                return
        self._send_results()

    def _start(self, renewal: _StartedRenewal, arrived: float) -> None:
        if self._is_follower():
            self._forward(renewal)
            return
        done, permit = partial(self._renewed_here, renewal), partial(self._permit, renewal.id)
        try:
            ttl = Renewal(self._member, renewal.id, done, self.call, permit, arrived).start()
            renewal.result = None if ttl == LATER else ttl
        except EtcdError as error:
            renewal.result = error

    def _track(self, id: int, response_prefix: bytes) -> _StartedRenewal:
        if self._started is None:
            self._started = deque()
        renewal = _StartedRenewal(id, response_prefix)
        self._started.append(renewal)
        self._service.started_renewals += 1
        return renewal

    def _permit(self, id: int) -> None:
        if self._member.auth.enabled:
            self._service.guard.check_renewal(self.call, id)

    def _forward(self, renewal: _StartedRenewal) -> None:
        done = abort_on_error(self.call, partial(self._renewed, renewal))
        renewal.cancel = self._service.leader.renew(renewal.id, done)

    def _renewed_here(self, renewal: _StartedRenewal, ttl: int | EtcdError) -> None:
        """Handle the result of a renewal that this member could not complete immediately.

        ``ttl`` is the lease's TTL or an error. If this member lost leadership while the renewal was waiting, forward
        the renewal to the new leader.
        """
        if self._started and isinstance(ttl, NotPrimaryLessor):
            self._forward(renewal)
        else:
            self._renewed(renewal, ttl)

    def _renewed(self, renewal: _StartedRenewal, ttl: int | EtcdError) -> None:
        renewal.cancel = None  # breaks a reference cycle
        if self._started:
            renewal.result, renewal.answered = ttl, self._member.now()
            self._send_results()
            if not self._is_resuming:
                self._resume()

    def _send_results(self) -> None:
        """Send the responses in the order of the requests, up to the first renewal that has no result yet."""
        while self._started:
            result = self._started[0].result
            if result is None:
                return
            if isinstance(result, int) and result and self._is_follower():
                # A result can wait behind another renewal. Renewing it again would delay the results behind it in turn.
                head = self._started[0]
                result -= int(self._member.now() - head.answered)
                if result <= 0:
                    head.result = None
                    self._forward(head)
                    return
            self._service.started_renewals -= 1
            renewal = self._started.popleft()
            if isinstance(result, int) and result:  # The client may count the TTL from this delayed response.
                self._member.lessor.postpone_expiry(renewal.id, self._member.now())
            self._respond(renewal.response_prefix, result)

    def _respond(self, response_prefix: bytes, ttl: int | EtcdError) -> None:
        if isinstance(ttl, EtcdError):
            self.closed()
            fail(self.call, ttl)
        else:
            self.call.send(response_prefix + b"\x18" + varint(ttl) if ttl else response_prefix)

    def _resume(self) -> None:
        """Process the queued keep-alive requests in order, until the queue is empty or a request has to wait."""
        self._is_resuming = False
        for _ in range(_RENEWALS_PER_ITERATION):
            if not self._waiting or not self._may_start():
                if self._ended and self.call.open:
                    self.half_close()
                return
            id, response_prefix, arrived = self._waiting.popleft()
            self._service.queued_renewals -= 1
            self._renew(id, response_prefix, arrived)
        self._is_resuming = True
        self._member.soon(abort_on_error(self.call, self._resume))
