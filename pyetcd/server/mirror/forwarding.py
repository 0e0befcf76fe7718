"""Forwards client writes from a mirror to the source cluster of a migration.

A mirror is a member that replicates the source cluster and cannot accept writes itself. The mirror responds to a
forwarded write only after it has replicated that write, so a client can read its own writes. The response carries the
mirror's own header. linearizable_reads.py handles linearizable reads.

Writes are not forwarded while authentication is enabled, because the mirror's tokens are not valid in the source
cluster.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from heapq import heappop, heappush
from typing import TYPE_CHECKING, Protocol

from pyetcd.api.rpc.concurrency.in_process_client import WAITS_FOR_OTHERS
from pyetcd.api.rpc.errors import fail
from pyetcd.errors import Fenced
from pyetcd.event_loop_interface import abort_on_error
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import without_header
from pyetcd.server.mirror.linearizable_reads import MirrorReadBarrier, SourceCluster
from pyetcd.server.twisted_event_loop import ServerLoop
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Code

if TYPE_CHECKING:
    from pyetcd.member.member import Member

OnResponse = Callable[[bytes, int, str], object]
"""A callback that is called on any thread with (body, 0, "") for a response, or with (b"", code, message) for an error.
"""


class SourceConnection(SourceCluster, Protocol):
    """The interface of the connection to the source cluster, through which requests are forwarded."""

    def send(self, path: str, message: bytes, on_response: OnResponse) -> Callable[[], None]:
        """Send one request, and return a function that cancels it."""


class Forwarding:
    """Forwards writes to the source cluster. Implements mirror.write_gate.Forwarder, and runs on the event loop."""

    def __init__(self, member: Member, source: SourceConnection, loop: ServerLoop) -> None:
        self.member = member
        self.source = source
        self._loop = loop
        self._in_flight: dict[Call, tuple[bytes, Callable[[], None]]] = {}
        self._waiting: list[tuple[int, int, Callable[[], object]]] = []  # (revision, order, action)
        self._order = 0
        self.renewals: set[ForwardedKeepAlive] = set()
        self.read = MirrorReadBarrier(source, loop, self.when_replicated).read

    @property
    def in_flight_count(self) -> int:
        """The number of forwarded requests that are waiting for the source cluster."""
        return len(self._in_flight)

    def unary(self, call: Call, path: bytes, message: bytes) -> None:
        if self.member.auth.enabled:
            fail(call, Fenced())
            return
        on_response = abort_on_error(call, partial(self._on_response, call))
        cancel = self.source.send(path.decode(), message, partial(self._loop.from_thread, on_response))
        self._in_flight[call] = (path, cancel)
        call.on_cancel = cancel

    def send_renewal(self, path: str, message: bytes, on_response: OnResponse) -> None:
        """Forward one lease keep-alive request to the source cluster.

        The callback ``on_response`` runs on the event loop.
        """
        self.source.send(path, message, partial(self._loop.from_thread, on_response))

    def stream(self, call: Call, path: bytes) -> ForwardedKeepAlive:
        """Forward a lease keep-alive stream. No other streams are forwarded."""
        return ForwardedKeepAlive(self, call, path.decode())

    def end_renewals(self, text: str) -> None:
        """End all forwarded keep-alive streams with the status Unavailable and the message ``text``.

        Call this method when this member takes over from the source cluster. Clients then open new streams, which renew
        their leases on this member.
        """
        for each in list(self.renewals):
            each.end(Code.UNAVAILABLE, text)

    def cancel_blocking_requests(self) -> None:
        """Cancel the forwarded requests that are waiting for another client, such as Lock requests.

        The caller must call this method before clients switch their writes from the source cluster to this member.
        After the switch, a lock can no longer be released in the source cluster, so these requests would wait forever.
        """
        for path, cancel in list(self._in_flight.values()):
            if path in WAITS_FOR_OTHERS:
                cancel()

    def _on_response(self, call: Call, body: bytes, code: int, text: str) -> None:
        self._in_flight.pop(call, None)
        call.on_cancel = None
        if code:
            call.fail(code, text)
            return
        revision = rpc.PutResponse.FromString(body).header.revision  # the header is the same field in all responses
        self.when_replicated(revision, abort_on_error(call, partial(self._reply, call, revision, body)))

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

    Each renewal is forwarded as a separate request, one at a time and in order.
    """

    def __init__(self, forwarding: Forwarding, call: Call, path: str) -> None:
        self._forwarding = forwarding
        self.call = call
        self._path = path
        self._queue: deque[bytes] = deque()
        self._busy = self._ended = False
        forwarding.renewals.add(self)
        call.on_cancel = partial(forwarding.renewals.discard, self)

    def message(self, body: bytes) -> None:
        self._queue.append(body)
        self._next()

    def half_close(self) -> None:
        self._ended = True
        self._next()

    def end(self, code: Code, text: str = "") -> None:
        """End the stream with the given status."""
        self._forwarding.renewals.discard(self)
        if code is Code.OK:
            self.call.finish()
        else:
            self.call.fail(code, text)

    def _next(self) -> None:
        if self._busy or not self.call.open:
            return
        if self._queue:
            self._busy = True
            self._forwarding.send_renewal(
                self._path, self._queue.popleft(), abort_on_error(self.call, self._on_response)
            )
        elif self._ended:
            self.end(Code.OK)

    def _on_response(self, body: bytes, code: int, text: str) -> None:
        self._busy = False
        if not self.call.open:
            return
        if code:
            self.end(Code(code), text)
            return
        member = self._forwarding.member
        self.call.send(member.header(member.store.revision) + without_header(body))
        self._next()
