"""Carry all watches of a client on one bidirectional stream, so that they leave streams free for other requests."""

from __future__ import annotations

from collections import deque
from contextlib import AbstractContextManager, suppress
from dataclasses import replace
from math import inf

from pyetcd.pb import rpc_pb2 as rpc

from .failures import KNOWN, TOKEN_ERRORS, watch_rejection
from .rpc_methods import WATCH
from .transport import CANCELLED, DEADLINE_EXCEEDED, CallFailed, Target, Transport

MAX_UNREAD_BYTES = 4 << 20
"""A watch with a larger backlog is canceled on the server. It resumes when its consumer has caught up."""
MAX_STREAMS = 8
"""A stream keeps its auth token, so each new token needs a new stream. Beyond this limit, the oldest watches move."""
CANCELED = CallFailed(CANCELLED, "the watch was canceled")


class WatchMultiplexer:
    """The watch streams of a client. ``guard`` is a reentrant lock that protects all state in this module."""

    def __init__(self, transport: Transport, guard: AbstractContextManager[object]) -> None:
        self.transport, self.guard = transport, guard
        self.streams: dict[tuple[str, str], SharedStream] = {}
        self.is_closed = False

    def subscribe(self, target: Target, path: str, request: bytes) -> Subscription:
        with self.guard:
            key = target.endpoint, target.token
            if key not in self.streams:
                if len(self.streams) == MAX_STREAMS:
                    next(iter(self.streams.values())).end(CANCELED)
                self.streams[key] = SharedStream(self, target, path)
            subscription = Subscription(self, self.streams[key], request, target)
            self.streams[key].add(subscription)
            return subscription

    def close(self) -> None:
        with self.guard:
            self.is_closed = True
            for stream in list(self.streams.values()):
                stream.end(CANCELED)


class Subscription:
    """The responses for one watch, which its consumer reads as if they were a separate stream."""

    def __init__(self, owner: WatchMultiplexer, stream: SharedStream, request: bytes, target: Target) -> None:
        self.request = request
        self.id: int | None = None  # assigned by the server
        self.failure: CallFailed | None = None
        self.unread_bytes = 0
        self._owner, self._stream, self._target = owner, stream, target
        self._inbox = owner.transport.new_queue()

    def deliver(self, response: bytes) -> None:
        self.unread_bytes += len(response)
        self._inbox.put(response)

    def end(self, failure: CallFailed) -> None:
        """Make ``read`` raise ``failure`` after the responses that were already delivered."""
        self.failure = self.failure or failure
        self._inbox.put(None)

    async def read(self) -> bytes:
        response = await (self._first_response() if self.id is None else self._inbox.get(inf))
        if response is None or self._owner.is_closed:
            self._inbox.put(None)  # wakes the next reader
            failure = self.failure or CANCELED
            raise type(failure)(failure.code, failure.text)  # a shared instance would collect every traceback
        with self._owner.guard:
            self.unread_bytes -= len(response)
        return response

    async def _first_response(self) -> bytes | None:
        """Wait for the watch to be created. The timeout starts again whenever the member creates an earlier watch."""
        left = timeout = inf if self._target.timeout is None else self._target.timeout
        while left > 0:
            with suppress(TimeoutError):
                return await self._inbox.get(left)
            left = self._stream.last_request_at + timeout - self._owner.transport.now()
        with self._owner.guard:
            if self.id is None:
                text = f"{self._target.endpoint} did not respond before the timeout"
                self._stream.end(CallFailed(DEADLINE_EXCEEDED, text))
        return await self._inbox.get(inf)

    def cancel(self) -> None:
        with self._owner.guard:
            self._stream.remove(self)


class SharedStream:
    """One Watch RPC, which ends with its last watch. Callers hold the multiplexer's guard.

    Watches are created one at a time, because a rejection names no watch, and ``etcd grpc-proxy`` answers concurrent
    requests out of order.
    """

    def __init__(self, owner: WatchMultiplexer, target: Target, path: str) -> None:
        self.last_request_at = 0.0
        self._owner, self._key = owner, (target.endpoint, target.token)
        self._subscriptions: set[Subscription] = set()
        self._creating: deque[Subscription] = deque()  # only the first request has been sent
        self._by_id: dict[int | None, Subscription] = {}
        self._call = owner.transport.open_duplex(replace(target, timeout=None), path)
        owner.transport.start(self._receive())

    def add(self, subscription: Subscription) -> None:
        self._subscriptions.add(subscription)
        self._creating.append(subscription)
        if len(self._creating) == 1:
            self._create_next()

    def remove(self, subscription: Subscription) -> None:
        subscription.end(CANCELED)
        self._subscriptions.discard(subscription)
        if self._by_id.get(subscription.id) is subscription:
            del self._by_id[subscription.id]
            cancel = rpc.WatchCancelRequest(watch_id=subscription.id)
            self._call.send(rpc.WatchRequest(cancel_request=cancel).SerializeToString())
        if not self._subscriptions:
            self.end(CANCELED)

    def end(self, failure: CallFailed) -> None:
        if self._owner.streams.get(self._key) is self:
            del self._owner.streams[self._key]
        while self._subscriptions:
            self._subscriptions.pop().end(failure)
        self._creating.clear()
        self._by_id.clear()
        self._call.cancel()

    def _create_next(self) -> None:
        while self._creating and self._creating[0].failure:
            self._creating.popleft()
        if self._creating:
            self.last_request_at = self._owner.transport.now()
            self._call.send(self._creating[0].request)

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
        if response.created and self._creating:
            self._finish_creation(response, body)
        elif subscription := self._by_id.get(response.watch_id):
            is_lagging = subscription.unread_bytes > MAX_UNREAD_BYTES
            subscription.deliver(body)
            if response.canceled or is_lagging:
                self.remove(subscription)

    def _finish_creation(self, response: rpc.WatchResponse, body: bytes) -> None:
        # An expired token would fail every queued request in the same way.
        token_expired = KNOWN.get(watch_rejection(response.cancel_reason).text) in TOKEN_ERRORS
        for subscription in [self._creating.popleft() for _ in range(len(self._creating) if token_expired else 1)]:
            if not response.canceled:
                subscription.id = response.watch_id
                self._by_id[subscription.id] = subscription
            subscription.deliver(body)
            if response.canceled or subscription.failure:
                self.remove(subscription)
        self._create_next()
