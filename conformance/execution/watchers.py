"""Follow each watcher of a stream from its create request, through its events, to its cancellation."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import TypeVar

from google.protobuf.message import DecodeError
from pyetcd.pb.rpc_pb2 import WatchRequest, WatchResponse

from ..case_format.case import Outcome
from ..case_format.compare import Difference

BROADCAST = -1
WatchMessage = TypeVar("WatchMessage", WatchRequest, WatchResponse)


@dataclass(eq=False)
class TrackedWatcher:
    """``request`` is the line of the case that created the watcher. ``cancel_reason`` is None while it is active."""

    request: str
    wants_progress: bool
    progress_revision: int = 0
    cancel_reason: str | None = None


class Watchers:
    """The watchers of one stream.

    Attributes:
        skips_periodic: Whether ``receive`` drops the periodic progress notifications that a watcher has requested.
        skipped: The latest dropped notification of the current step.
        differences: The events of the current step that arrived after a notification had covered their revision.
    """

    def __init__(self, skips_after_cancel: bool) -> None:
        self._skips_after_cancel = skips_after_cancel
        self._requested: deque[TrackedWatcher] = deque()
        self._by_id: dict[int, TrackedWatcher] = {}
        self._latest: TrackedWatcher | None = None
        self._has_progress_request = False
        self.begin_step(skips_periodic=False)

    def begin_step(self, skips_periodic: bool) -> None:
        self.skips_periodic = skips_periodic
        self.skipped: bytes | None = None
        self.differences: list[Difference] = []

    def send(self, body: bytes, line: str) -> None:
        request = _decode(WatchRequest, body)
        self._has_progress_request |= request.HasField("progress_request")
        if request.HasField("create_request"):
            self._latest = TrackedWatcher(line, request.create_request.progress_notify)
            self._requested.append(self._latest)

    def receive(self, body: bytes) -> bool:
        """Take note of a response, and return whether the current step should get it."""
        response = _decode(WatchResponse, body)
        if response.created and self._requested:
            self._by_id[response.watch_id] = self._requested.popleft()
        watcher = self._by_id.get(response.watch_id)
        is_canceled = watcher and watcher.cancel_reason is not None and response.watch_id != BROADCAST
        if self._skips_after_cancel and is_canceled and not response.events:
            return False
        if is_notification(response):
            recipients = [watcher] if watcher else []
            if response.watch_id == BROADCAST and not self._has_progress_request:
                recipients = list(self._by_id.values())
            recipients = [each for each in recipients if each.wants_progress and each.cancel_reason is None]
            if recipients and self.skips_periodic:
                for each in recipients:
                    each.progress_revision = max(each.progress_revision, response.header.revision)
                self.skipped = body
                return False
        elif watcher:
            if response.canceled:
                watcher.cancel_reason = response.cancel_reason
            if any(event.kv.mod_revision <= watcher.progress_revision > 0 for event in response.events):
                self.differences = [Difference("progress", "a notification after its events", "one before them")]
        return True

    def subject_of(self, outcome: Outcome, index: int) -> TrackedWatcher | None:
        """Return the watcher that was canceled in ``outcome``, that got the response ``index``, or else the latest."""
        responses = watch_responses(outcome)
        telling = [each for each in responses if each.canceled] + responses[index : index + 1]
        return self._by_id.get(telling[0].watch_id, self._latest) if telling else self._latest


def watch_responses(outcome: Outcome | None) -> list[WatchResponse]:
    return [_decode(WatchResponse, each.body or b"") for each in outcome.responses] if outcome else []


def is_notification(response: WatchResponse) -> bool:
    return response.HasField("header") and not (
        response.created or response.canceled or response.events or response.compact_revision
    )


def _decode(kind: type[WatchMessage], body: bytes) -> WatchMessage:
    try:
        return kind.FromString(body)
    except DecodeError:  # The comparison reports a malformed response.
        return kind()
