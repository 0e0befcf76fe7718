"""etcdserverpb.Watch: each bidirectional stream carries any number of watchers (docs/protocol/watch.md)."""

from __future__ import annotations

import random
from collections.abc import Callable, Collection
from math import floor
from typing import Final

from pyetcd.api.rpc.decode_requests import STREAM, decode
from pyetcd.api.rpc.errors import status
from pyetcd.base.event_loop_interface import INTERNAL_ERROR, abort_on_error
from pyetcd.member.member import Member
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.watch.stream import WatchStream
from pyetcd.state.watch.watcher import ResponseStream
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Code, Kind, Method

PROGRESS_INTERVAL: Final = 600.0
"""Seconds between periodic progress notifications (--watch-progress-notify-interval)."""
MIN_PROGRESS_INTERVAL: Final = 0.1
RETRY_SECONDS: Final = 1.0
"""Seconds before a retry if a catch-up step fails unexpectedly."""
MAX_UNREAD_REPLIES: Final = 100_000
"""The number of control responses that a client may leave unread.

etcd stops reading the requests of a client that does not read. pyetcd ends the stream instead.
"""

Permit = Callable[[Call, bytes, bytes], str | None]


class WatchService:
    """Serves Watch streams.

    The member's WatchHub dispatches events to the watchers. While a watcher still lacks past events, this service calls
    ``WatchHub.sync_step`` repeatedly to send those events.

    Args:
        progress_interval: The number of seconds between progress notifications. A value below 0.1 counts as 0.1.
        jitter: A function that returns a random number from 0 to 1. Each stream uses one such number to lengthen its
            progress interval by up to 10%.
        permit: A function that checks whether a client may watch a key range. The function returns None to allow the
            watch, or the reason for the denial.
    """

    def __init__(
        self,
        member: Member,
        *,
        progress_interval: float = PROGRESS_INTERVAL,
        jitter: Callable[[], float] = random.random,
        permit: Permit | None = None,
    ) -> None:
        self.member = member
        self.hub = member.hub
        self.progress_interval = max(progress_interval, MIN_PROGRESS_INTERVAL)
        self.jitter = jitter
        self.permit = permit
        self.sessions: dict[WatchSession, None] = {}
        self._cancel_sync: Callable[[], None] | None = None
        self._sync_soon = False
        self.hub.connect(
            member.header,
            error_text=lambda error: status(error)[1],
            wake=self._wake,
            on_failure=self._failed,
            put_bytes=lambda: member.machine.kv_applier.operations.put_bytes,
        )

    def methods(self) -> list[Method]:
        """Return the service's RPCs."""
        return [Method(b"/etcdserverpb.Watch/Watch", Kind.BIDI, self.watch)]

    def watch(self, call: Call) -> WatchSession:
        session = WatchSession(self, call)
        self.sessions[session] = None
        return session

    def end_all(self, code: Code, text: str, *, only_require_leader: bool = False) -> None:
        """End all Watch streams with the gRPC status ``code`` and the message ``text``, for example at shutdown.

        If ``only_require_leader`` is true, end only the streams whose clients require the cluster to have a leader.
        """
        for session in list(self.sessions):
            if not only_require_leader or session.call.metadata.requires_leader:
                session.fail(code, text)

    def _failed(self, streams: Collection[ResponseStream], error: Exception) -> None:
        """Close the watch streams in ``streams`` after an error in building or sending their events.

        The clients then reconnect instead of silently missing events.
        """
        for stream in streams:
            stream.sink.abandon(*INTERNAL_ERROR)
        self.member.loop.failed(error, None)

    # -- catching up --------------------------------------------------------------------------------------------

    def _wake(self) -> None:
        """Schedule the sending of past events to watchers that have not reached the current revision.

        The sending starts in the next event loop iteration, after the server has read the pending requests.
        """
        if not self._sync_soon:
            self._sync_soon = True
            self.member.soon(self._sync)

    def _sync(self) -> None:
        self._sync_soon = False
        if self._cancel_sync is not None:
            self._cancel_sync()
            self._cancel_sync = None
        try:
            delay = self.hub.sync_step(self.member.now())
        except Exception:
            # Retry, so that no watcher lags permanently.
            self._cancel_sync = self.member.later(RETRY_SECONDS, self._sync_later)
            raise
        if delay == 0.0:
            self._wake()
        elif delay is not None and not self._sync_soon:
            self._cancel_sync = self.member.later(delay, self._sync_later)

    def _sync_later(self) -> None:
        self._cancel_sync = None
        self._sync()


class WatchSession:
    """One Watch call and its response stream. The stream stays open after the client half-closes it."""

    __slots__ = ("_cancel_tick", "_interval", "_opened", "_service", "call", "stream")

    def __init__(self, service: WatchService, call: Call) -> None:
        self._service = service
        self.call = call
        self.stream: WatchStream = WatchStream(service.hub, call)
        self._opened = service.member.now()
        self._interval = service.progress_interval * (1 + service.jitter() / 10)
        self._cancel_tick: Callable[[], None] | None = None
        call.on_cancel = self.closed
        call.on_drain = self.stream.drained

    # -- from the client ----------------------------------------------------------------------------------------

    def message(self, body: bytes) -> None:
        if not self.call.open:
            return
        start_time = self._service.member.now()
        request = decode(self.call, rpc.WatchRequest, body, STREAM)
        if request is None:
            self.closed()
            return
        kind = request.WhichOneof("request_union")
        if kind == "create_request":
            self._create(request.create_request)
        elif kind == "cancel_request":
            self.stream.cancel(request.cancel_request.watch_id)
        elif kind == "progress_request":
            self.stream.report_progress()
        self._service.member.durations.watch_controls.add(self._service.member.now() - start_time)
        if self.stream.unread_replies > MAX_UNREAD_REPLIES:
            self.fail(Code.RESOURCE_EXHAUSTED, "etcdserver: too many requests")

    def half_close(self) -> None:
        """Do nothing. The client sends no more requests, but still receives events."""

    def closed(self) -> None:
        """Cancel the stream's watchers after the client or the server has ended the call."""
        if self._service.sessions.pop(self, self) is None:
            self.call.on_drain = self.call.on_cancel = None
            self.stream.close()
            if self._cancel_tick is not None:
                self._cancel_tick()

    def fail(self, code: Code, text: str) -> None:
        self.closed()
        self.call.fail(code, text)

    def _create(self, r: rpc.WatchCreateRequest) -> None:
        permit = self._service.permit
        watcher = self.stream.create(
            r.key,
            r.range_end,
            r.start_revision,
            watch_id=r.watch_id,
            filters=r.filters,
            prev_kv=r.prev_kv,
            progress=r.progress_notify,
            fragment=r.fragment,
            auth_error=None if permit is None else permit(self.call, r.key or b"\0", r.range_end),
        )
        if watcher is not None and watcher.progress and self._cancel_tick is None:
            self._schedule_tick()

    # -- periodic progress --------------------------------------------------------------------------------------

    def _schedule_tick(self) -> None:
        """Schedule the next progress notification.

        Notifications are due at whole multiples of the progress interval, counted from when the stream was opened.

        Call this method only if at least one watcher on the stream wants progress notifications.
        """
        passed = (self._service.member.now() - self._opened) / self._interval
        # A timer can fire slightly early, and the same tick must not be scheduled twice.
        left = floor(passed + 0.01) + 1 - passed
        self._cancel_tick = self._service.member.later(left * self._interval, abort_on_error(self.call, self._tick))

    def _tick(self) -> None:
        self._cancel_tick = None
        member = self._service.member
        start_time = member.now()
        self.stream.send_periodic_progress()
        member.durations.watch_progress.add(member.now() - start_time)
        if any(watcher.progress for watcher in self.stream.watchers.values()):
            self._schedule_tick()
