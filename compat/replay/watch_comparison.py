"""Compares a watcher's recorded events with the events from the server under test.

The comparison ignores how the events are grouped into responses, as long as each revision stays together. This module
does no I/O.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from pyetcd.conformance.case_format.compare import Difference
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.kv_pb2 import Event

from ..traffic_analysis.report_tables import display_key
from .comparison import message_differences
from .plan.steps import EndWatcher, Undecided
from .replay_state import ReplayState
from .verdict_counts import Verdict

CLIENT_LIMIT = 4 << 20  # By default, a gRPC client rejects larger messages.
OVERTAKEN = Undecided("a compaction ran while the watcher was catching up")
PREV_KV_COMPACTED = Undecided(
    "a compaction removed a key's previous value (prev_kv) from either the recorded event or the replayed event"
)
PREV_KV_CANCELED = Undecided("the recorded server omitted prev_kv from an event that raced with a cancel request")
ENDED_EARLY = Undecided("the recorded watcher was closed before receiving all of its events")


class WatchComparison:
    """Compares the events that one watcher received in the recording with the events that it receives in the replay.

    Args:
        request: The request that creates the watcher. The constructor may fill in a missing ``start_revision``, so
            that the replayed watcher misses no event.
        recorded: The events that the watcher received in the recording.
        state: The current state of the server under test.
        created_at: The revision that the recorded server reported when it created the watcher.
        history: A function that returns all events of a revision in the recorded cluster.

    Attributes:
        compared: The number of events that both servers sent.
        compact_revision: The compact revision that the server under test reported when it canceled the watcher, or 0 if
            no compaction has canceled the watcher.
        undecided: The reason why the comparison is inconclusive, or None.
    """

    def __init__(
        self,
        request: rpc.WatchCreateRequest,
        recorded: Iterator[Event],
        state: ReplayState,
        created_at: int,
        history: Callable[[int], Sequence[Event]] | None = None,
    ) -> None:
        self.request = request
        self.compared = self.compact_revision = 0
        self.undecided: Undecided | None = None
        self._state = state
        self._recorded = recorded
        self._history = history
        self._lacked_prev_kv = False
        self._latest_keys: set[bytes] = set()  # the keys that were received for the revision ``_latest``
        self._next = next(recorded, None)
        self._differences: dict[str, Difference] = {}
        self._first_extra: Event | None = None  # the first event after the end of the recorded events
        # etcd creates a watcher first, and reads the revision for the response afterward. If a write happens in
        # between, the recording has an event at or below ``created_at``. The replay is already past that revision,
        # so the replayed watcher needs an explicit start revision to receive the same event.
        first = min(created_at + 1, self.next_revision or created_at + 1)
        if not request.start_revision and first <= state.revision:
            request.start_revision = first
        self._latest = request.start_revision or state.revision + 1
        self._reads_history = self._latest <= state.revision
        self._complete_through = 0  # The server under test has declared that it sent all events up to this revision.
        self._starts_compacted = self._awaits_cancel = 0 < request.start_revision < state.compacted

    @property
    def next_revision(self) -> int:
        """The revision of the next recorded event, or 0 if there is none."""
        return 0 if self._next is None else self._next.kv.mod_revision

    @property
    def is_behind(self) -> bool:
        """Whether this watcher is still waiting for an event or a cancellation from the server under test.

        The watcher expects an event from the recording only after the server has reached that event's revision.
        """
        return not self.compact_revision and (self._awaits_cancel or 0 < self.next_revision <= self._state.revision)

    @property
    def differences(self) -> list[Difference]:
        return list(self._differences.values())

    def add(self, differences: list[Difference]) -> None:
        for each in differences:
            self._differences.setdefault(each.path, each)

    def receive_response(self, response: rpc.WatchResponse) -> None:
        """Compare the events of a response, and check the guarantees that let a client resume a watch."""
        self.compact_revision = self.compact_revision or response.compact_revision
        events, revision = response.events, response.header.revision
        if not events:
            if not (response.canceled or response.compact_revision):
                self._complete_through = revision
            return
        if self.request.fragment and self._state.needs_fragments and (size := response.ByteSize()) > CLIENT_LIMIT:
            self.add([Difference("fragment", "fragments of at most 4 MiB", f"one response of {size} bytes")])
        last = events[-1].kv.mod_revision
        if revision < last:
            self.add([Difference("header.revision", f"at least {last}", str(revision))])
        first = events[0].kv.mod_revision
        if first + (first in self._state.split_revisions) <= self._complete_through:
            expected = "no event after the response or progress notification that completed its revision"
            self.add([Difference("events (late)", expected, _describe(events[0]))])
        if not (response.fragment and self.request.fragment):
            self._complete_through = last
        for event in events:
            self.receive(event)

    def receive(self, event: Event) -> None:
        self._mark_missing_through(event.kv.mod_revision - 1)
        if self._next is None and self._may_have_been_in_flight(event):
            self._first_extra = self._first_extra or event
        elif self._next is None or event.kv.mod_revision < self.next_revision:
            self.add([_unexpected(event)])
        else:
            self._compare(self._next, event)
            self._next = next(self._recorded, None)
        if event.kv.mod_revision > self._latest:
            self._latest, self._latest_keys = event.kv.mod_revision, set()
        self._latest_keys.add(event.kv.key)

    def _may_have_been_in_flight(self, event: Event) -> bool:
        """Return whether the recorded watcher could have received ``event`` if it had stayed open."""
        request, key, revision = self.request, event.kv.key, event.kv.mod_revision
        start, end = request.key or b"\0", request.range_end
        is_watched = start <= key and (end == b"\0" or key < end) if end else key == start
        is_filtered = (request.NODELETE if event.type == Event.DELETE else request.NOPUT) in request.filters
        is_new = revision > self._latest or (revision == self._latest and key not in self._latest_keys)
        if not is_watched or is_filtered or not is_new:
            return False
        # Only the first event of a revision is looked up, because a revision can be large. The history has no
        # revisions from before the snapshot.
        known = self._history(revision) if self._history and (revision > self._latest or not self._latest_keys) else ()
        if not known:
            return self._history is None or revision <= self._state.revision
        return any((each.type, each.kv.key) == (event.type, key) for each in known)

    def give_up(self) -> None:
        """Stop waiting for this watcher's events, and report each overdue event as missing.

        A recorded event is overdue if the server under test has reached the event's revision but has not sent the
        event.
        """
        if self.is_behind:
            self._awaits_cancel = False
            self._mark_missing_through(self._state.revision)

    def verdict(self, end: EndWatcher) -> Verdict:
        if self._lacked_prev_kv and end.is_canceled:  # etcd forgets the option before it has sent the last events.
            self.undecided = PREV_KV_CANCELED
        elif self._lacked_prev_kv:
            self.add([Difference("events.prev_kv", "absent", "present")])
        recorded, actual = end.compact_revision, self.compact_revision
        if recorded != actual:
            start, compacted = self.request.start_revision, self._state.compacted
            # Either a compaction of the replay canceled the watcher, or only the recorded watcher was overtaken.
            may_lag = recorded or self._first_extra is not None or (self._reads_history and not self.compared)
            if (may_lag and 0 < start < actual <= compacted) if actual else not self._starts_compacted:
                self.undecided = OVERTAKEN
            else:
                self.add([Difference("compact_revision", str(recorded), str(actual))])
        elif self._first_extra is not None and self._first_extra.kv.mod_revision <= end.confirmed:
            self.add([_unexpected(self._first_extra)])
        elif self._first_extra is not None:
            self.undecided = self.undecided or ENDED_EARLY
        return self.creation_verdict()

    def creation_verdict(self) -> Verdict:
        """Compare the recorded and replayed attempts to create a watcher, when at least one attempt failed.

        Return the list of differences, which is empty if both attempts failed in the same way. If there is no
        difference but the comparison was inconclusive, return an ``Undecided`` object with the reason.
        """
        return self.differences or self.undecided or []

    def _compare(self, recorded: Event, actual: Event) -> None:
        self.compared += 1
        if recorded == actual:
            return
        if self.request.prev_kv and recorded.HasField("prev_kv") != actual.HasField("prev_kv"):
            compacted = self._state.compacted if recorded.HasField("prev_kv") else self._state.last_compaction
            if compacted >= actual.kv.mod_revision:
                self.undecided = PREV_KV_COMPACTED
                recorded.ClearField("prev_kv")
                actual.ClearField("prev_kv")
            elif actual.HasField("prev_kv") and recorded.kv.version != 1:
                self._lacked_prev_kv = True
                actual.ClearField("prev_kv")
        verdict = self._state.filter_differences(
            message_differences(recorded, actual, self._state.show_values, "events.")
        )
        if isinstance(verdict, Undecided):
            self.undecided = verdict
        else:
            self.add(verdict)

    def _mark_missing_through(self, revision: int) -> None:
        while self._next is not None and self.next_revision <= revision:
            self.add([Difference("events (missing)", _describe(self._next), "no event")])
            self._next = next(self._recorded, None)


def _unexpected(event: Event) -> Difference:
    return Difference("events (unexpected)", "no event", _describe(event))


def _describe(event: Event) -> str:
    kind = "DELETE" if event.type == Event.DELETE else "PUT"
    return f"{kind} {display_key(event.kv.key)} at revision {event.kv.mod_revision}"
