"""Convert a recorded watch stream into replay steps (docs/concepts/how-replay-works.md#watches)."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.traffic_recording.records import Origin, StreamMessage, UnaryCall

from ...traffic_analysis.decoded_call import decode
from .. import infer_cluster_state
from .ordering import AFTER_LAST_REVISION, MALFORMED, NO_OUTCOME, UNKNOWN_USER, RecordingLookup
from .steps import CloseStream, CreateWatcher, Delivery, EndWatcher, Progress, Skipped, Step, WatchAction, read_position

ALL_WATCHERS = -1
"""The watch ID of the response to a progress request."""
Planned = Step | Delivery | Skipped


@dataclass(slots=True)
class _Watcher:
    number: int
    created_at: int
    confirmed: int = 0
    compact_revision: int = 0


class WatchOrdering:
    """Converts the messages of one recorded watch stream into replay steps.

    A server numbers the watchers of a stream in the order in which it creates them. The steps therefore follow the
    order of the recorded responses, so that the server under test assigns the same watch IDs as the recorded server.
    """

    def __init__(self, stream: int, origin: Origin, index: RecordingLookup) -> None:
        self._stream, self._origin, self._index = stream, origin, index
        self._creates: deque[StreamMessage] = deque()
        self._unanswered = 0  # cancel requests and progress requests
        self._watchers: dict[int, _Watcher] = {}  # by watch ID
        self._count = 0
        self._latest = read_position(index.first, -1e9)

    def add(self, message: StreamMessage) -> Iterator[Planned]:
        content = decode(rpc.WatchResponse if message.is_response else rpc.WatchRequest, message.body)
        if message.is_response:
            yield from self._handle_response(message, content) if content is not None else ()
        elif content is None:
            yield MALFORMED
        elif content.HasField("create_request"):
            self._creates.append(message)
        else:
            self._unanswered += 1

    def close(self, time: float) -> Iterator[Planned]:
        revision = self._index.revision_seen_by(time)
        for watcher in self._watchers.values():
            yield self._end(watcher, revision, time, is_canceled=False)
        yield self._step(revision, time, CloseStream(self._stream))
        yield from (NO_OUTCOME for _ in range(len(self._creates) + max(0, self._unanswered)))

    def _handle_response(self, message: StreamMessage, response: rpc.WatchResponse) -> Iterator[Planned]:
        revision, watcher = response.header.revision, self._watchers.get(response.watch_id)
        if response.created:
            if self._creates:
                yield self._create(self._creates.popleft(), message, response)
        elif response.events:
            if watcher:
                yield Delivery(self._stream, watcher.number, message.body)
        elif response.compact_revision:  # The watcher keeps its ID until the client cancels it.
            if watcher:
                watcher.compact_revision = response.compact_revision
        elif response.canceled:
            if watcher:
                self._unanswered -= 1
                yield self._end(self._watchers.pop(response.watch_id), revision, message.time, is_canceled=True)
        elif response.watch_id == ALL_WATCHERS:
            yield self._progress(revision, message.time)
        elif watcher:
            watcher.confirmed = revision

    def _create(self, request: StreamMessage, message: StreamMessage, response: rpc.WatchResponse) -> Planned:
        revision, reason = response.header.revision, response.cancel_reason
        if revision > self._index.last:
            return AFTER_LAST_REVISION
        if any(text in reason for text in infer_cluster_state.STALE_TOKEN):
            return NO_OUTCOME
        if infer_cluster_state.is_auth_error(reason) and self._origin.credential == "token" and not self._origin.user:
            return UNKNOWN_USER
        self._count += 1
        if not response.canceled:
            self._watchers[response.watch_id] = _Watcher(self._count, revision)
        call = UnaryCall(message.time, request.time, self._origin, request.body, message.body, 0, "")
        return self._step(revision, request.time, CreateWatcher(self._stream, self._count, call))

    def _progress(self, revision: int, time: float) -> Planned:
        self._unanswered -= 1
        for watcher in self._watchers.values():
            if revision > watcher.created_at:  # Otherwise, the server may have built this response before the watcher.
                watcher.confirmed = revision
        if revision > self._index.last:
            return AFTER_LAST_REVISION
        return self._step(revision, time, Progress(self._stream, self._origin))

    def _end(self, watcher: _Watcher, revision: int, time: float, is_canceled: bool) -> Step:
        end = EndWatcher(self._stream, watcher.number, is_canceled, watcher.confirmed, watcher.compact_revision)
        return self._step(revision, time, end)

    def _step(self, revision: int, time: float, action: WatchAction) -> Step:
        self._latest = max(read_position(min(revision, self._index.last), time), self._latest.shifted(+1))
        return Step(self._latest, action)
