"""Replays recorded watch streams on the server under test (docs/concepts/how-replay-works.md#watches)."""

from __future__ import annotations

import time
from collections.abc import Callable
from copy import deepcopy
from dataclasses import dataclass, field

from pyetcd.conformance.case_format.case import Status
from pyetcd.conformance.case_format.compare import Difference
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.traffic_recording.records import Origin, UnaryCall

from ..traffic_analysis.decoded_call import decode
from . import infer_cluster_state
from .comparison import OK, display_text, message_differences, normalize, status_differences
from .plan.planner import Plan
from .plan.steps import CloseStream, CreateWatcher, EndWatcher, Progress, Undecided, WatchAction
from .plan.watch_ordering import ALL_WATCHERS
from .replay_state import AUTH_UNKNOWN, ReplayState
from .server_under_test.calls import ReplayedCall
from .server_under_test.connection import Candidate, user_of
from .server_under_test.own_storage import Translation
from .verdict_counts import Results, Verdict
from .watch_comparison import WatchComparison

WATCH = "Watch.Watch"
TIMEOUT_SECONDS = 10.0
SHORT_TIMEOUT_SECONDS = 1.0  # after the candidate has failed to send something once
RETRY_SECONDS = 0.03
SYNC_SECONDS = 0.25  # etcd sends history every 100 ms.
CROWDED_STREAM = 16  # This many watchers can fill etcd's buffer for a stream, and then they fall behind.
NO_PROGRESS = Undecided("a watcher was created or canceled at about the same time as the progress request")
NOT_CREATED = Undecided("the server under test did not create the watcher")


@dataclass(slots=True)
class _Watcher:
    comparison: WatchComparison
    revision: int  # the revision at which the watcher was created
    created: rpc.WatchResponse | None = None
    is_canceled: bool = False
    is_cancel_sent: bool = False


@dataclass(slots=True)
class _Stream:
    call: ReplayedCall
    token: str
    origin: Origin
    has_identity: bool  # whether the stream was opened as its recorded user
    translation: Translation | None = None
    watchers: dict[int, _Watcher] = field(default_factory=dict)  # by the number in the plan
    by_id: dict[int, _Watcher] = field(default_factory=dict)  # by the candidate's watch ID
    creating: _Watcher | None = None
    progress: int = 0  # the revision in the latest progress response
    may_lag: bool = False  # whether a watcher may still be reading history
    has_recorded_ids: bool = True

    def receive(self, body: bytes) -> bool:
        """Process an encoded WatchResponse, and return whether the response contains events."""
        response = decode(rpc.WatchResponse, body) or rpc.WatchResponse()
        if self.translation:
            self.translation.to_recording(response)
        if response.created and self.creating:
            if not response.canceled:
                self.by_id[response.watch_id] = self.creating
            self.creating.created, self.creating = response, None
        elif response.created:
            self._report(Difference("created", "one response for each create request", "an additional response"))
        elif watcher := self.by_id.get(response.watch_id):
            watcher.comparison.receive_response(response)
            if response.canceled and not response.compact_revision:
                watcher.is_canceled = True
                if response.cancel_reason or not watcher.is_cancel_sent:
                    actual = f"canceled by the server: {display_text(response.cancel_reason) or 'no reason'}"
                    watcher.comparison.add([Difference("canceled", "not canceled by the server", actual)])
        elif response.events:
            self._report(Difference("watch_id", "the ID of a running watcher", str(response.watch_id)))
        elif response.watch_id == ALL_WATCHERS:
            self.progress = response.header.revision
        return bool(response.events)

    def _report(self, difference: Difference) -> None:
        """Attribute a response that belongs to no watcher to the stream's oldest watcher."""
        if watcher := next(iter(self.watchers.values()), None):
            watcher.comparison.add([difference])

    def drain(self) -> None:
        while self.call.messages:
            self.receive(self.call.messages.popleft())

    def send(self, request: rpc.WatchRequest) -> None:
        if self.translation:
            request = deepcopy(request)
            self.translation.to_server(request)
        self.call.send(request.SerializeToString())

    def missing_response(self) -> list[Difference]:
        """Return the mismatch to report when the server under test has not sent an expected watch response.

        The result is a list of Difference objects. If the stream has failed, the list reports the stream's error
        status. Otherwise, the list reports "no response".
        """
        status = self.call.status
        return status_differences(OK, status if status and status != OK else Status("no response"))


class WatchReplayer:
    """Replays the watch streams of a recording. Each recorded stream gets its own stream to the server under test."""

    def __init__(
        self,
        candidate: Candidate,
        plan: Plan,
        state: ReplayState,
        results: Results,
        is_auth_certain: Callable[[UnaryCall], bool],
    ) -> None:
        self._candidate, self._plan, self._state, self._results = candidate, plan, state, results
        self._is_auth_certain = is_auth_certain
        self._streams: dict[int, _Stream] = {}
        self._timeout = TIMEOUT_SECONDS

    def replay(self, action: WatchAction) -> None:
        if isinstance(action, CreateWatcher):
            self._create(action)
        elif isinstance(action, EndWatcher):
            self._end(action)
        elif isinstance(action, Progress):
            self._results.resolve_pending(action.origin, WATCH, self._progress(action), self._state.revision)
        elif stream := self._streams.pop(action.stream, None):
            stream.call.cancel()

    def drain(self) -> None:
        """Compare the queued watch events with the recording now, so that the queues do not keep growing."""
        self._candidate.receive_pending()
        for stream in self._streams.values():
            if stream.call.messages:
                stream.drain()

    def catch_up(self) -> None:
        """Wait until every watcher has received all events up to the current revision.

        Call this method before a compaction, which would cancel a watcher that is behind.
        """
        has_waited = False
        for stream in self._streams.values():
            for watcher in stream.by_id.values():
                self._catch_up(stream, watcher)
            stream.may_lag |= len(stream.by_id) >= CROWDED_STREAM
            if stream.may_lag and stream.by_id and self._can_report_progress(stream):
                self._request_progress(stream)
            elif stream.may_lag and stream.by_id and not has_waited:
                time.sleep(SYNC_SECONDS)
                has_waited = True
            stream.may_lag = False

    def close(self) -> None:
        """Close all watch streams.

        If the replay stopped early, the method also reports the differences found so far for each unfinished watcher.
        """
        for number, stream in list(self._streams.items()):
            for watcher in stream.watchers.values():
                if differences := watcher.comparison.differences:
                    self._record_verdict(stream, watcher, differences)
            self.replay(CloseStream(number))

    def _create(self, action: CreateWatcher) -> None:
        call, revision = action.call, self._state.revision
        if action.stream not in self._streams:
            user = user_of(call.origin)
            has_identity = not user or (self._candidate.has_auth and self._candidate.can_act_as(user))
            self._streams[action.stream] = _Stream(
                *self._candidate.open_watch(user), call.origin, has_identity, self._candidate.translation
            )
        stream, recorded = self._streams[action.stream], rpc.WatchResponse.FromString(call.response)
        request = rpc.WatchRequest.FromString(call.request)
        create, events = request.create_request, self._plan.recorded_events(action.stream, action.watcher)
        comparison = WatchComparison(create, events, self._state, recorded.header.revision, self._plan.index.events)
        watcher = stream.watchers[action.watcher] = stream.creating = _Watcher(comparison, revision)
        stream.may_lag |= 0 < create.start_revision <= revision
        stream.send(request)
        if self._wait(stream, lambda: watcher.created is not None):
            self._compare_creation(stream, watcher, recorded, call)
        else:
            comparison.add(stream.missing_response())
        if recorded.canceled:
            self._cancel(stream, watcher)
            self._record_verdict(stream, stream.watchers.pop(action.watcher), comparison.creation_verdict())

    def _compare_creation(
        self, stream: _Stream, watcher: _Watcher, recorded: rpc.WatchResponse, call: UnaryCall
    ) -> None:
        actual = rpc.WatchResponse()
        actual.CopyFrom(watcher.created or actual)
        normalize(WATCH, recorded, actual, self._state.revision)
        stream.has_recorded_ids &= recorded.canceled == actual.canceled
        if not stream.has_recorded_ids:
            actual.watch_id = recorded.watch_id
        if not (differences := message_differences(recorded, actual, self._state.show_values)):
            return
        # The stream keeps its first token, whereas a client certificate is checked again for each watcher.
        is_stale = any(text in actual.cancel_reason for text in infer_cluster_state.STALE_TOKEN)
        is_stale = is_stale and not self._candidate.is_token_current(user_of(stream.origin), stream.token)
        is_denied = infer_cluster_state.is_auth_error(recorded.cancel_reason + actual.cancel_reason)
        if is_stale or (is_denied and not (self._is_auth_certain(call) and stream.has_identity)):
            watcher.comparison.undecided = AUTH_UNKNOWN
        else:
            watcher.comparison.add(differences)

    def _end(self, end: EndWatcher) -> None:
        stream = self._streams[end.stream]
        stream.may_lag |= len(stream.by_id) >= CROWDED_STREAM
        watcher = stream.watchers[end.watcher]
        is_running = watcher.created is not None and not watcher.created.canceled
        if is_running:
            self._catch_up(stream, watcher)
            self._candidate.revision()  # This round trip lets a cancellation by the server arrive before ours is sent.
            stream.drain()
            # The confirmation follows any surplus events, so even a watcher that ended with its stream is canceled.
            if not self._cancel(stream, watcher) and (status := stream.call.status):
                watcher.comparison.add(status_differences(Status("the stream stays open"), status))
        if end.is_canceled:
            verdict: Verdict = (
                NOT_CREATED if not is_running else [] if watcher.is_canceled else stream.missing_response()
            )
            self._results.resolve_pending(
                stream.origin, WATCH, verdict, self._state.revision, watcher.comparison.request.key
            )
        comparison = stream.watchers.pop(end.watcher).comparison
        self._record_verdict(stream, watcher, comparison.verdict(end) if is_running else comparison.creation_verdict())

    def _record_verdict(self, stream: _Stream, watcher: _Watcher, verdict: Verdict) -> None:
        self._results.events += watcher.comparison.compared
        self._results.resolve_pending(stream.origin, WATCH, verdict, watcher.revision, watcher.comparison.request.key)

    def _cancel(self, stream: _Stream, watcher: _Watcher) -> bool:
        """Cancel a watcher if it is running, and return whether the server under test confirmed the cancellation."""
        if watcher.created is not None and not watcher.created.canceled:
            watcher.is_cancel_sent = True
            stream.send(rpc.WatchRequest(cancel_request=rpc.WatchCancelRequest(watch_id=watcher.created.watch_id)))
            self._wait(stream, lambda: watcher.is_canceled)
            stream.by_id.pop(watcher.created.watch_id, None)
        return watcher.is_canceled

    def _progress(self, action: Progress) -> Verdict:
        stream = self._streams.get(action.stream)
        if stream is None or not stream.by_id:
            return NO_PROGRESS
        for watcher in stream.by_id.values():
            self._catch_up(stream, watcher)
        if self._request_progress(stream):
            return []
        if not self._can_report_progress(stream):
            return NO_PROGRESS
        return [Difference("progress", f"revision {self._state.revision}", f"revision {stream.progress or 'unknown'}")]

    def _can_report_progress(self, stream: _Stream) -> bool:
        """Return whether etcd would respond to a progress request on ``stream`` (docs/protocol/watch.md#progress).

        etcd does not respond if the stream has either of these:

        - A watcher that a compaction has canceled.
        - A watcher whose start revision is in the future.
        """
        comparisons = (watcher.comparison for watcher in stream.by_id.values())
        return not any(
            each.compact_revision or each.request.start_revision > self._state.revision for each in comparisons
        )

    def _request_progress(self, stream: _Stream) -> bool:
        """Send a watch progress request on ``stream``, and return whether the reported revision is current."""
        stream.progress, deadline = 0, time.monotonic() + self._timeout
        # Repeat the request, because a server ignores progress requests while a watcher is behind.
        while not stream.call.ended and self._can_report_progress(stream):
            stream.send(rpc.WatchRequest(progress_request=rpc.WatchProgressRequest()))
            if _receive_until(stream, lambda: stream.progress >= self._state.revision, RETRY_SECONDS):
                stream.may_lag = False
                break
            if time.monotonic() > deadline:
                self._handle_timeout(stream)
                break
        return stream.progress == self._state.revision

    def _catch_up(self, stream: _Stream, watcher: _Watcher) -> None:
        self._wait(stream, lambda: watcher.is_canceled or not watcher.comparison.is_behind)
        watcher.comparison.give_up()

    def _wait(self, stream: _Stream, is_done: Callable[[], bool]) -> bool:
        if _receive_until(stream, is_done, self._timeout):
            return True
        self._handle_timeout(stream)
        return False

    def _handle_timeout(self, stream: _Stream) -> None:
        is_disconnected = stream.call.status is not None and stream.call.status.code == "Unavailable"
        self._candidate.check_running(1.0 if is_disconnected else 0)
        self._timeout = SHORT_TIMEOUT_SECONDS


def _receive_until(stream: _Stream, is_done: Callable[[], bool], seconds: float) -> bool:
    """Process watch responses until ``is_done()`` is true.

    Return True on success. Return False if the stream ends first, or if the wait for an event exceeds ``seconds``.
    """
    deadline = time.monotonic() + seconds
    while not is_done():
        if (body := stream.call.next(max(0.0, deadline - time.monotonic()))) is None:
            return False
        if stream.receive(body):
            deadline = time.monotonic() + seconds
    return True
