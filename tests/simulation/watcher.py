"""A watch client, which checks each response against the events of the reference model."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection
from dataclasses import replace
from typing import Any

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.auth.store import ROOT
from tests.model import DeleteRange, Event, Range
from tests.simulation.client import Call, Client
from tests.state.apply.translate import kv

WATCH_OPTIONS = ("prev", "progress", "fragment", "no-put", "no-delete")
RECONNECT_SECONDS = 0.3


class WatchCall(Call):
    """One connection of a watcher."""

    watcher: Watcher

    def on_response(self, response: Any) -> None:
        self.watcher.on_response(response)

    def on_status(self, text: str) -> None:
        self.watcher.call = None
        self.client.node.loop.later(RECONNECT_SECONDS, self.watcher.connect)


class WatchAttempt(Call):
    """A watch that checks only whether its user is admitted, and then ends."""

    def __init__(self, client: Client, key: bytes, end: bytes) -> None:
        self._range = Range(key, end)
        super().__init__(client, "watch", rpc.WatchRequest(create_request={"key": key, "range_end": end}))

    def on_response(self, response: Any) -> None:
        history, node = self.client.history, self.client.node
        if response.created and response.canceled == history.may_read(node, self.user, self._range):
            verdict = "denied" if response.canceled else "allowed"
            history.report(f"member {node.name} wrongly {verdict} a watch of {self._range} by user {self.user}")
        node.loop.soon(self.cancel)


class Watcher:
    """A watcher that reconnects after its connection breaks. It must receive every event exactly once and in order."""

    def __init__(self, client: Client, interval: DeleteRange, start: int, options: Collection[str] = ()) -> None:
        self.client = client
        self.interval = interval
        self.call: WatchCall | None = None
        self.is_watching = False
        self._options = options
        self._next = start  # the first revision that has not arrived
        self._fragments: list[Event] = []
        self._unchecked: deque[tuple[int, int, list[Event]]] = deque()  # the first and last revision of each response
        client.watchers.append(self)
        self.connect()

    @property
    def _filters(self) -> list[int]:
        return [at for at, name in enumerate(("no-put", "no-delete")) if name in self._options]

    def connect(self) -> None:
        if self.call is not None or not self.client.node.methods:
            return
        create = rpc.WatchCreateRequest(
            key=self.interval.key,
            range_end=self.interval.end,
            start_revision=self._next,
            filters=self._filters,
            prev_kv="prev" in self._options,
            progress_notify="progress" in self._options,
            fragment="fragment" in self._options,
        )
        self._fragments, self.is_watching = [], False
        self.call = WatchCall(self.client, "watch", rpc.WatchRequest(create_request=create))
        self.call.user = ROOT
        self.call.watcher = self

    def reconnect(self, start: int | None = None, options: Collection[str] | None = None) -> None:
        """Open a new stream, which continues after the last event or begins at the revision ``start``."""
        if self.call is not None:
            if options is not None and self.call.session is not None:  # also exercises the cancellation of a watch
                self.call.on_response = bool
                self.call.session.message(rpc.WatchRequest(cancel_request={}).SerializeToString())
            self.call.cancel()
            self.call = None
            self._next = self._next if start is None else start
            if options is not None and not self._unchecked:
                self._options = options
            self.connect()

    def request_progress(self) -> None:
        if self.call is not None and self.call.session is not None:
            self.call.session.message(rpc.WatchRequest(progress_request={}).SerializeToString())

    def on_response(self, response: Any) -> None:
        if response.created:
            self.is_watching = True
            self._next = self._next or response.header.revision + 1
        elif response.compact_revision:
            if response.compact_revision <= self._next:
                self._report(f"was canceled at revision {self._next} by a compaction at {response.compact_revision}")
            self._next, self.is_watching = response.compact_revision, False
            self.client.node.loop.soon(self.reconnect)
        elif response.canceled:
            if "damaged" not in response.cancel_reason:
                self._report(f"was canceled: {response.cancel_reason}")
            self.is_watching = False
            self.client.node.loop.later(RECONNECT_SECONDS, self.reconnect)
        else:
            self._fragments += map(_event, response.events)
            if not response.fragment:
                events, self._fragments = self._fragments, []
                self._received(events[-1].kv.mod if events else response.header.revision, events)

    def check_complete(self) -> None:
        """Check that the latest event has arrived."""
        if self._next:
            self._received(self.client.history.model.revision, [])
        if self._unchecked:
            self._report(f"received revision {self._unchecked[0][1]}, which does not exist")

    def _received(self, last: int, events: list[Event]) -> None:
        """Check a response as soon as the model has its revision. The model applies a batch after the member does."""
        self._unchecked.append((self._next, last, events))
        self._next = max(self._next, last + 1)
        while self._unchecked and self._unchecked[0][1] <= self.client.history.model.revision:
            self._check(*self._unchecked.popleft())

    def _check(self, first: int, last: int, events: list[Event]) -> None:
        changes = self.client.history.events_in(self.interval, first, last)
        expected = [event for event in changes if event.deleted not in self._filters]
        if len(events) != len(expected) or not all(map(self._matches, events, expected)):
            self._report(f"received {events} for revisions {first} to {last}, expected {expected}")

    def _matches(self, event: Event, expected: Event) -> bool:
        may_lack_prev = "prev" not in self._options or event.kv.mod <= self.client.history.model.compacted
        return event == (replace(expected, prev=None) if may_lack_prev and event.prev is None else expected)

    def _report(self, text: str) -> None:
        self.client.history.report(f"a watcher of {self.interval} on member {self.client.node.name} {text}")


def _event(event: Any) -> Event:
    return Event(event.type == 1, kv(event.kv), kv(event.prev_kv) if event.HasField("prev_kv") else None)
