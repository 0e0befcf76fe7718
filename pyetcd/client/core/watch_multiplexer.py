"""Carry the watches of a client on a shared stream, so that they leave streams free for other requests."""

from __future__ import annotations

from collections import deque
from contextlib import AbstractContextManager, suppress
from dataclasses import replace
from math import inf
from typing import NamedTuple

from pyetcd.pb import rpc_pb2 as rpc

from .rpc_methods import WATCH
from .transport import CANCELLED, DEADLINE_EXCEEDED, CallFailed, Target, Transport

MAX_UNREAD_BYTES = 4 << 20
"""A watch with a larger backlog is canceled on the server. It resumes when its consumer has caught up."""
MAX_SHARED_REQUEST_BYTES = 512 << 10
"""Every server accepts a request of this size. A larger request can end its stream (docs/protocol/grpc.md#limits)."""
MAX_BYTES_AHEAD = 8 << 20
"""New watches move to a new stream after they have waited behind this much data for other watches."""
MIN_RESPONSE_BYTES = 8 << 10  # a smaller response counts as this size, because each read has a fixed cost
MAX_BUSY_STREAMS = 3  # with this many busy streams, new watches wait behind a backlog
MAX_BATCH = 256  # the number of watches that are created in one round trip
CANCELED = CallFailed(CANCELLED, "the watch was canceled")


class StreamKey(NamedTuple):
    """The values that watches must have in common to share a stream."""

    endpoint: str
    token: str
    large_request: bytes | None


class WatchMultiplexer:
    """The watch streams of a client. ``guard`` is a reentrant lock that protects all state in this module.

    A stream keeps its auth token, so each new token needs a new stream. An open watch never moves to save a stream,
    because an idle watch cannot resume after a compaction.
    """

    def __init__(self, transport: Transport, guard: AbstractContextManager[object]) -> None:
        self.transport, self.guard = transport, guard
        self.streams: dict[StreamKey, SharedStream] = {}
        self.busy_streams: set[SharedStream] = set()  # these streams keep their watches, but get no new watches
        self.is_closed = False

    def subscribe(self, target: Target, path: str, request: bytes) -> Subscription:
        with self.guard:
            key = StreamKey(target.endpoint, target.token, request if len(request) > MAX_SHARED_REQUEST_BYTES else None)
            if key not in self.streams:
                self.streams[key] = SharedStream(self, key, target, path)
            subscription = Subscription(self, self.streams[key], request, target)
            self.streams[key].add(subscription)
            return subscription

    def close(self) -> None:
        with self.guard:
            self.is_closed = True
            for stream in [*self.streams.values(), *self.busy_streams]:
                stream.end(CANCELED)


class Subscription:
    """The responses for one watch, which its consumer reads as if they were a separate stream."""

    def __init__(self, owner: WatchMultiplexer, stream: SharedStream, request: bytes, target: Target) -> None:
        self.request = request
        self.id: int | None = None  # assigned by the server
        self.failure: CallFailed | None = None
        self.unread_bytes = 0
        self._is_reading = False
        self.stream, self.target = stream, target
        self._owner = owner
        self._inbox = owner.transport.new_queue()
        self._schedule = owner.transport.scheduler()

    def deliver(self, response: bytes) -> None:
        if self.failure is None:
            self.unread_bytes += len(response)
            self._inbox.put(response)

    def end(self, failure: CallFailed) -> None:
        """Make ``read`` raise ``failure`` after the responses that were already delivered."""
        self.failure = self.failure or failure
        self._inbox.put(None)

    @property
    def is_drained(self) -> bool:
        with self._owner.guard:
            return self._is_reading and not self.unread_bytes

    async def read(self) -> bytes:
        self._is_reading = True
        response = await (self._first_response() if self.id is None else self._inbox.get(inf))
        if response is None or self._owner.is_closed:
            self._inbox.put(None)  # wakes the next reader
            failure = self.failure or CANCELED
            raise type(failure)(failure.code, failure.text)  # a shared instance would collect every traceback
        with self._owner.guard:
            self.unread_bytes -= len(response)
            self._is_reading = False
        return response

    async def _first_response(self) -> bytes | None:
        """Wait for the watch to be created. A background watch waits for as long as the member creates others."""
        left = timeout = inf if self.target.timeout is None else self.target.timeout
        while True:
            with suppress(TimeoutError):
                return await self._inbox.get(left)
            failure = CallFailed(DEADLINE_EXCEEDED, f"{self.target.endpoint} did not respond before the timeout")
            with self._owner.guard:
                left = max(0.0, self.stream.last_progress_at + timeout - self._owner.transport.now())
                is_waiting = self.id is None and self.failure is None
                if is_waiting and not left:
                    self.stream.time_out(failure)
                elif is_waiting and not self.target.background:
                    self.end(failure)

    def cancel(self) -> None:
        """End the watch without taking a lock, because garbage collection can exit a generator's ``with`` block."""
        self.end(CANCELED)
        with suppress(RuntimeError):  # the event loop is already closed
            self._schedule(self._leave_stream)

    def _leave_stream(self) -> None:
        with self._owner.guard:
            self.stream.remove(self)


class SharedStream:
    """One Watch RPC, which ends with its last watch. Callers hold the multiplexer's guard.

    Watches are created in batches. ``etcd grpc-proxy`` ignores a requested watch ID and responds out of order, but like
    etcd it assigns increasing IDs in the order of the requests. A rejection has no ID, so a batch with different
    outcomes is canceled and repeated in smaller parts.
    """

    def __init__(self, owner: WatchMultiplexer, key: StreamKey, target: Target, path: str) -> None:
        self.last_progress_at = 0.0
        self._owner, self._key = owner, key
        self._subscriptions: set[Subscription] = set()
        self._queued: deque[Subscription] = deque()
        self._batch: list[Subscription] = []
        self._batch_limit = MAX_BATCH
        self._bytes_ahead = 0  # received for other watches since the batch was sent
        self._outcomes: list[rpc.WatchResponse] = []  # the first responses for the batch
        self._early: dict[int, list[bytes]] = {}  # later responses by watch ID, until the batch is complete
        self._by_id: dict[int | None, Subscription] = {}
        self._call = owner.transport.open_duplex(replace(target, timeout=None), path)
        owner.transport.start(self._receive())

    def add(self, subscription: Subscription) -> None:
        subscription.stream = self
        self._subscriptions.add(subscription)
        self._queued.append(subscription)
        self._send_batch()

    def remove(self, subscription: Subscription) -> None:
        subscription.end(CANCELED)
        self._subscriptions.discard(subscription)
        if self._by_id.get(subscription.id) is subscription:
            del self._by_id[subscription.id]
            self._send_cancel(subscription.id)
        if not self._subscriptions:
            self.end(CANCELED)

    def end(self, failure: CallFailed) -> None:
        if self._owner.streams.get(self._key) is self:
            del self._owner.streams[self._key]
        self._owner.busy_streams.discard(self)
        while self._subscriptions:
            self._subscriptions.pop().end(failure)
        self._queued.clear()
        self._batch.clear()
        self._early.clear()
        self._by_id.clear()
        self._call.cancel()

    def time_out(self, failure: CallFailed) -> None:
        """Fail the waiting watches, and keep the open watches."""
        waiting = self._waiting()
        self._retire(waiting)
        for subscription in waiting:
            subscription.end(failure)

    def _waiting(self) -> list[Subscription]:
        return [each for each in (*self._batch, *self._queued) if not each.failure]

    def _retire(self, waiting: list[Subscription]) -> None:
        """Accept no more watches, and drop the ``waiting`` watches, which the caller must end or move."""
        del self._owner.streams[self._key]
        self._owner.busy_streams.add(self)
        self._subscriptions.difference_update(waiting)
        for watch_id in self._early:
            self._send_cancel(watch_id)
        self._queued, self._batch, self._outcomes, self._early = deque(), [], [], {}
        if not self._subscriptions:
            self.end(CANCELED)

    def _send_cancel(self, watch_id: int | None) -> None:
        cancel = rpc.WatchCancelRequest(watch_id=watch_id)
        self._call.send(rpc.WatchRequest(cancel_request=cancel).SerializeToString())

    def _send_batch(self) -> None:
        if self._batch:
            return
        self.last_progress_at = self._owner.transport.now()
        self._bytes_ahead = 0
        while self._queued and len(self._batch) < self._batch_limit:
            subscription = self._queued.popleft()
            if not subscription.failure:
                self._batch.append(subscription)
                self._call.send(subscription.request)

    async def _receive(self) -> None:
        failure = CANCELED
        try:
            while True:
                body = await self._call.read()
                with self._owner.guard:
                    self._dispatch(body)
        except CallFailed as error:
            failure = error
        finally:
            with self._owner.guard:
                self.end(failure)

    def _dispatch(self, body: bytes) -> None:
        response = WATCH.parse(body)
        if response.created and self._batch:
            self.last_progress_at = self._owner.transport.now()
            self._outcomes.append(response)
            if not response.canceled:
                self._early[response.watch_id] = []
            if len(self._outcomes) == len(self._batch):
                self._finish_batch()
        elif response.created and self in self._owner.busy_streams:  # the watch has moved or timed out
            if not response.canceled:
                self._send_cancel(response.watch_id)
        elif response.watch_id in self._early:
            self._early[response.watch_id].append(body)
        else:
            if subscription := self._by_id.get(response.watch_id):
                is_lagging = subscription.unread_bytes > MAX_UNREAD_BYTES
                subscription.deliver(body)
                if response.canceled or is_lagging:
                    self.remove(subscription)
            self._bytes_ahead += max(len(body), MIN_RESPONSE_BYTES)
            if self._batch and self._bytes_ahead > MAX_BYTES_AHEAD and len(self._owner.busy_streams) < MAX_BUSY_STREAMS:
                self._move_waiting_watches()

    def _move_waiting_watches(self) -> None:
        """Create the waiting watches on a new stream, because no response can overtake the backlog of this stream."""
        waiting = self._waiting()
        if not waiting:
            return
        successor = SharedStream(self._owner, self._key, waiting[0].target, WATCH.path)
        self._retire(waiting)
        self._owner.streams[self._key] = successor
        for subscription in waiting:
            successor.add(subscription)

    def _finish_batch(self) -> None:
        batch, outcomes, early = self._batch, sorted(self._outcomes, key=lambda each: each.watch_id), self._early
        self._batch, self._outcomes, self._early = [], [], {}
        if len({(each.canceled, each.cancel_reason) for each in outcomes}) == 1:
            self._batch_limit = min(2 * self._batch_limit, MAX_BATCH)
            for subscription, response in zip(batch, outcomes, strict=True):
                self._finish_creation(subscription, response)
                for body in early.get(response.watch_id, ()):
                    self._dispatch(body)
        else:
            self._batch_limit = len(batch) // 2
            self._queued.extendleft(reversed(batch))
            for watch_id in early:
                self._send_cancel(watch_id)
        self._send_batch()

    def _finish_creation(self, subscription: Subscription, response: rpc.WatchResponse) -> None:
        if not response.canceled:
            subscription.id = response.watch_id
            self._by_id[subscription.id] = subscription
        subscription.deliver(response.SerializeToString())
        if response.canceled or subscription.failure:
            self.remove(subscription)
