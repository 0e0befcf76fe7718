"""Forwards client writes from a mirror to the source cluster of a migration.

A mirror is a member that replicates the source cluster and cannot accept writes itself. The mirror responds to a
forwarded write only after it has replicated that write, so a client can read its own writes. The response carries the
mirror's own header. linearizable_reads.py handles linearizable reads.

Writes are not forwarded while authentication is enabled, because the mirror's tokens are not valid in the source
cluster. Lease renewals are still forwarded, after the mirror has checked them against the source's current permissions.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from heapq import heappop, heappush
from typing import Protocol
from weakref import WeakSet

from pyetcd.api.rpc.authorization import Guard
from pyetcd.api.rpc.concurrency.in_process_client import WAITS_FOR_OTHERS
from pyetcd.api.rpc.decode_requests import STREAM, decode
from pyetcd.api.rpc.errors import fail
from pyetcd.base.event_loop_interface import abort_on_error
from pyetcd.errors import EtcdError, Fenced, TooManyRequests
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import without_header
from pyetcd.server.mirror.linearizable_reads import MirrorReadBarrier, OnRevision, SourceCluster
from pyetcd.server.mirror.waiting_requests import WaitingRequests, is_full
from pyetcd.server.twisted_event_loop import ServerLoop
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Code

MAX_BATCH = 256  # The number of renewals that one client stream can have in flight.
OnResponse = Callable[[bytes, int, str], object]
"""A callback that is called on any thread with (body, 0, "") for a response, or with (b"", code, message) for an error.
"""


class SourceConnection(SourceCluster, Protocol):
    """The interface of the connection to the source cluster, through which requests are forwarded."""

    def send(self, path: str, message: bytes, on_response: OnResponse) -> Callable[[], None]:
        """Send one request, and return a function that cancels it."""

    def renew(self, lease: int, is_authorized: bool, on_response: OnResponse) -> None:
        """Renew a lease. Unless this member has authorized the renewal, the source treats it as anonymous."""

    def confirm_permissions(self, on_revision: OnRevision) -> None:
        """Do the same as ``request_revision``, and also bring this member's users and roles up to date."""


class Forwarding:
    """Forwards writes to the source cluster. Implements mirror.write_gate.Forwarder, and runs on the event loop."""

    def __init__(self, guard: Guard, source: SourceConnection, loop: ServerLoop) -> None:
        self.member = guard.member
        self.guard = guard
        self.source = source
        self._loop = loop
        self._in_flight: dict[Call, tuple[bytes, Callable[[], None]]] = {}
        self._waiting: list[tuple[int, int, Callable[[], object]]] = []  # (revision, order, action)
        self._order = 0
        self.renewals: WeakSet[ForwardedKeepAlive] = WeakSet()  # Each stream lives as long as its call.
        self.renewed_in_pause: set[int] | None = None  # The leases renewed during a cutover, or None at other times.
        self._in_flight_bytes = 0
        self._responses = WaitingRequests()
        self.read = MirrorReadBarrier(source.request_revision, loop, self.when_replicated).read
        self.when_permissions_are_current = MirrorReadBarrier(
            source.confirm_permissions, loop, self.when_replicated
        ).read

    @property
    def in_flight_count(self) -> int:
        """The number of forwarded requests that are waiting for the source cluster."""
        return len(self._in_flight)

    def unary(self, call: Call, path: bytes, message: bytes, fallback: Callable[[], object] | None = None) -> None:
        if self.member.auth.enabled:
            if fallback is None:
                fail(call, Fenced())
            else:
                fallback()
            return
        if is_full(len(self._in_flight) + len(self._responses), self._in_flight_bytes + self._responses.size):
            fail(call, TooManyRequests())
            return
        on_response = abort_on_error(call, partial(self._on_response, call, len(message), fallback))
        cancel = self.source.send(path.decode(), message, partial(self._loop.from_thread, on_response))
        self._in_flight[call] = (path, cancel)
        self._in_flight_bytes += len(message)
        call.on_cancel = cancel

    def send_renewal(self, lease: int, is_authorized: bool, on_response: OnResponse) -> None:
        """Forward one lease keep-alive request to the source cluster.

        The callback ``on_response`` runs on the event loop.
        """
        self.source.renew(lease, is_authorized, partial(self._loop.from_thread, on_response))

    def stream(self, call: Call, path: bytes) -> ForwardedKeepAlive:
        """Forward a lease keep-alive stream. No other streams are forwarded."""
        return ForwardedKeepAlive(self, call)

    def end_renewals(self, text: str) -> None:
        """End all forwarded keep-alive streams with the status Unavailable and the message ``text``.

        Call this method when this member takes over from the source cluster. Clients then open new streams, which renew
        their leases on this member.
        """
        for each in list(self.renewals):
            if each.call.open:
                each.call.fail(Code.UNAVAILABLE, text)

    def cancel_blocking_requests(self) -> None:
        """Cancel the forwarded requests that are waiting for another client, such as Lock requests.

        The caller must call this method before clients switch their writes from the source cluster to this member.
        After the switch, a lock can no longer be released in the source cluster, so these requests would wait forever.
        """
        for path, cancel in list(self._in_flight.values()):
            if path in WAITS_FOR_OTHERS:
                cancel()

    def _on_response(
        self, call: Call, size: int, fallback: Callable[[], object] | None, body: bytes, code: int, text: str
    ) -> None:
        self._in_flight_bytes -= size
        self._in_flight.pop(call, None)
        call.on_cancel = None
        if code:
            if fallback is None:
                call.fail(code, text)
            elif call.open:
                fallback()
            return
        if call.open:
            revision = rpc.CompactionResponse.FromString(body).header.revision  # This type decodes only the header.
            self._responses.add(call, len(body), abort_on_error(call, partial(self._reply, call, revision, body)))
            self.when_replicated(revision, partial(self._responses.run, call))

    def _reply(self, call: Call, revision: int, body: bytes) -> None:
        call.reply(self.member.header(revision) + without_header(body))

    def when_replicated(self, revision: int, action: Callable[[], object]) -> None:
        """Run ``action`` once this member has replicated the source cluster up to ``revision``."""
        if self.member.store.revision >= revision:
            action()
        else:
            self._order += 1
            heappush(self._waiting, (revision, self._order, action))

    def on_replicated(self) -> None:
        """Run the ``when_replicated()`` callbacks for the revisions that this member has now replicated."""
        revision = self.member.store.revision
        while self._waiting and self._waiting[0][0] <= revision:
            action = heappop(self._waiting)[2]
            try:
                action()
            except Exception as error:
                self._loop.failed(error, None)  # the action's request has already finished


class ForwardedKeepAlive:
    """A lease keep-alive stream that this member forwards to the source cluster of a migration.

    The renewals that arrive while others are being forwarded form the next batch. Responses keep the client's order.
    """

    def __init__(self, forwarding: Forwarding, call: Call) -> None:
        self._forwarding = forwarding
        self.call = call
        self._queue: list[int] = []
        self._batch: list[int] = []
        self._responses: dict[int, bytes] = {}  # by position in the batch
        self._answered = 0
        self._ended = False
        forwarding.renewals.add(self)

    def message(self, body: bytes) -> None:
        if is_full(len(self._queue), 0):
            fail(self.call, TooManyRequests())
        elif (request := decode(self.call, rpc.LeaseKeepAliveRequest, body, STREAM)) is not None:
            self._queue.append(request.ID)
            self._next()

    def half_close(self) -> None:
        self._ended = True
        self._next()

    def _next(self) -> None:
        if self._answered < len(self._batch) or not self.call.open:
            return
        if self._queue:
            self._batch, self._answered = self._queue[:MAX_BATCH], 0
            del self._queue[:MAX_BATCH]
            if self._forwarding.member.auth.enabled:
                self._forwarding.when_permissions_are_current(self.call, self._send_batch, 0)
            else:
                self._send_batch()
        elif self._ended:
            self.call.finish()

    def _send_batch(self) -> None:
        has_auth = self._forwarding.member.auth.enabled
        for position, lease in enumerate(self._batch):
            try:
                if has_auth:
                    self._forwarding.guard.check_renewal(self.call, lease)
            except EtcdError as error:
                fail(self.call, error)
                return
            on_response = abort_on_error(self.call, partial(self._on_response, position))
            self._forwarding.send_renewal(lease, has_auth, on_response)

    def _on_response(self, position: int, body: bytes, code: int, text: str) -> None:
        if not self.call.open:
            return
        if code:
            self.call.fail(code, text)
            return
        if self._forwarding.renewed_in_pause is not None:
            self._forwarding.renewed_in_pause.add(self._batch[position])
        member = self._forwarding.member
        if (ttl := rpc.LeaseKeepAliveResponse.FromString(body).TTL) > 0:
            member.lessor.set_remaining(self._batch[position], ttl, member.now())
        self._responses[position] = without_header(body)
        while self._answered in self._responses:
            self.call.send(member.header(member.store.revision) + self._responses.pop(self._answered))
            self._answered += 1
        self._next()
