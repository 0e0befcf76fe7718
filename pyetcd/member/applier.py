"""Applies committed log entries to the state machine in order, and responds to the clients that proposed them.

Each batch is written to the backend atomically, together with the index of its last entry. Small batches may share one
write. An entry that changes very many keys is applied in short steps (time slices) over several event loop iterations.
Until that entry is complete, all requests read the previous state and later entries wait.
"""

from __future__ import annotations

import gc
from collections.abc import Callable, Iterator
from math import inf
from typing import Any, Final, Protocol

from pyetcd.base.log_interface import LineLog
from pyetcd.consensus.raft.conf_change import decode_conf_change
from pyetcd.consensus.raft.wal_records import Entry, EntryType
from pyetcd.errors import DiskFailure, EtcdError, NoSpace
from pyetcd.member.constructor_arguments import State
from pyetcd.member.latency_metrics import RequestTimings
from pyetcd.member.lifecycle import Availability, Event
from pyetcd.member.membership_logging import log_applied, log_requested
from pyetcd.member.pending_proposals import AppliedProposal, PendingProposals
from pyetcd.member.queue_limits import MAX_BACKLOG_BYTES, REQUEST_OVERHEAD
from pyetcd.member.raft_state import Consensus
from pyetcd.member.response_header import ResponseHeaders
from pyetcd.pb import raft_pb2
from pyetcd.state.apply import entry_codec
from pyetcd.state.apply.result import ApplyResult, SlicedWork, as_result
from pyetcd.state.apply.v2_requests import FIRST_BYTE, translate_entry
from pyetcd.state.auth.caller_identity import Caller
from pyetcd.state.cluster.alarms import NOSPACE
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.compaction import Compaction

CONSISTENT_INDEX: Final = b"consistent_index"
TERM: Final = b"term"
CONF_STATE: Final = b"confState"
_META: Final = Bucket.META
CONF_CHANGE: Final = int(EntryType.CONF_CHANGE)
MAX_APPLY_BACKLOG: Final = 5000
"""The maximum number of committed entries that wait to be applied. Above it, requests are rejected, as in etcd."""

MAX_APPLY_SECONDS: Final = 0.005
"""Seconds after which the rest of a batch is deferred to the next event loop iteration."""
MAX_SLICES: Final = 4
"""The maximum number of time slices per event loop iteration.

No further time slice starts after half of MAX_APPLY_SECONDS has passed.
"""
GC_THRESHOLD: Final = 5000
"""The number of new objects that triggers garbage collection between time slices.

The threshold is reached well before a collection takes 10 ms.
"""
STALL_POLL_SECONDS: Final = 0.01
"""Seconds between the checks of a backend whose disk does not keep up."""

Outcome = ApplyResult | EtcdError | SlicedWork


class ApplierOwner(Protocol):
    """The interface through which the Applier calls back into the member that owns it."""

    @property
    def now(self) -> Callable[[], float]:
        """The event loop's clock, as a function that returns the current time in seconds."""

    @property
    def committed(self) -> Callable[[int, int], object]:
        """The callback to run after a batch of entries is written to the backend.

        The callback receives the index and the term of the batch's last entry.
        """

    @property
    def log(self) -> LineLog: ...

    def schedule_work(self, work: Callable[[], object], delay: float = 0.0) -> None:
        """Run ``work`` in a later event loop iteration, after ``delay`` seconds."""

    def members_changed(self) -> None:
        """Update the peer connections to match the new membership."""

    def raise_no_space(self) -> None:
        """Activate the NOSPACE alarm, because an applied entry exceeded this member's quota.

        The entry may have been proposed by any member.
        """


class Applier:
    """Applies committed entries, and responds to the clients that proposed them.

    Attributes:
        header: The object that builds response headers from the last applied entry.
        term: The term of the last entry that this process has applied completely, or 0 before the first entry.
        replaying: True from startup until there is a leader. During that time, the applier replays the WAL. It does not
            pause for other work, because no other work is waiting. A backend failure during the replay aborts startup.
        is_full: True while the entries that wait to be applied exceed MAX_BACKLOG_BYTES.
        committed_bytes: The total size of the entries that the applier has received.
    """

    def __init__(
        self,
        state: State,
        consensus: Consensus,
        pending: PendingProposals,
        availability: Availability,
        durations: RequestTimings,
        member: ApplierOwner,
    ) -> None:
        self.header = ResponseHeaders(state.machine.membership.cluster_id, consensus.engine.node_id)
        self.term = 0
        self.replaying = True
        self.is_full = False
        self.committed_bytes = 0
        self._machine = state.machine
        self._store = state.machine.store
        self._backend = state.backend
        self._hub = state.hub
        self._compactions = state.compactions
        self._consensus = consensus
        self._pending = pending
        self._availability = availability
        self._durations = durations
        self._member = member
        self._now = member.now
        self._committed = member.committed
        self._stored_term = 0  # the last term written to the current database
        self._applied_at = 0.0  # the loop time at which the previous entry finished
        self._last_before = consensus.engine.last_index  # the last entry that was in the log at startup
        self._slices: Iterator[None] | None = None  # the remaining slices of the current entry
        self._queued: list[Entry] = []  # committed entries that wait for the current entry
        self._queued_bytes = 0
        self._waiting_revokes: dict[int, int] = {}  # index by lease ID, for the entries up to _scanned_index
        self._scanned_index = 0
        self._sliced_revoke = 0  # the lease that is being revoked in slices

    @property
    def busy(self) -> bool:
        """True while a large entry is being applied in time slices, or entries wait for a stalled backend."""
        return self._slices is not None

    def has_waiting_revoke(self, lease: int) -> bool:
        """Return whether a revocation of this lease has been committed but not yet fully applied.

        The revocation may still be queued, or may be in progress over several event loop iterations.
        """
        if self.busy and lease == self._sliced_revoke:
            return True
        queued = self._queued
        if not queued:
            self._waiting_revokes.clear()
            return False
        for entry in queued[max(0, self._scanned_index + 1 - queued[0].index) :]:
            if entry.type != CONF_CHANGE and entry.data[:1] >= FIRST_BYTE:
                field, message, _ = entry_codec.decode(entry.data)
                if field == "lease_revoke":
                    self._waiting_revokes[message.ID] = entry.index
        self._scanned_index = queued[-1].index
        return self._waiting_revokes.get(lease, 0) >= queued[0].index

    def apply(self, entries: list[Entry]) -> None:
        """Apply committed entries now, or as soon as the earlier entries are applied."""
        for entry in entries:
            self.committed_bytes += len(entry.data)
        if self._slices is None and not self.replaying and self._backend.is_stalled():
            self._slices = iter(())
            self._member.schedule_work(self._next_slices)
        if self._slices is not None:
            self._queue_entries(entries)
            return
        self._apply(entries)
        if self._queued:
            self._count_queued(_size(self._queued))
            self._apply_queued()

    def reset_after_snapshot(self) -> None:
        """Reset the applier after a snapshot has replaced the state.

        The queued entries are discarded, because the snapshot already includes their effects.
        """
        self._slices = None
        self._queued.clear()
        self._count_queued(-self._queued_bytes)
        self._stored_term = self._sliced_revoke = 0
        self._availability.transition(Event.CAUGHT_UP)

    def advance_to_snapshot(self, metadata: raft_pb2.SnapshotMetadata) -> None:
        """Advance to the index and term of the leader's snapshot, which is now installed and recorded in the WAL."""
        self.header.set_term(metadata.term)
        self._advance(metadata.index, metadata.term)

    def _advance(self, index: int, term: int) -> None:
        self.term = term
        self._consensus.engine.applied(index)

    # -- one batch ----------------------------------------------------------------------------------------------

    def _apply(self, entries: list[Entry]) -> None:
        """Apply ``entries`` in order, but stop early instead of blocking the event loop for long.

        The method stops at an entry that is too large to apply in one step, or after it has run for MAX_APPLY_SECONDS.
        The remaining work runs in later event loop iterations.
        """
        self._applied_at = self._now()
        until = inf if self.replaying else self._applied_at + MAX_APPLY_SECONDS
        results: list[AppliedProposal] = []
        last, kv_applier = entries[-1], self._machine.kv_applier
        if last.term != self.header.term:
            self.header.set_term(last.term)
        for entry in entries:
            proposal: Any = entry.request
            kv_applier.skips_ranges = proposal is None
            if entry.type == CONF_CHANGE:
                outcome: Outcome = self._apply_conf_change(entry)
            elif proposal is not None:
                outcome = self._apply_request(proposal.field, proposal.message, proposal.caller, entry.index)
            elif data := entry.data if entry.data[:1] >= FIRST_BYTE else translate_entry(entry).data:
                field, message, caller = entry_codec.decode_to_apply(data)
                outcome = self._apply_request(field, message, caller, entry.index)
            else:
                continue
            if type(outcome) is SlicedWork:
                self._begin_slices(entries, entry, outcome, results)
                return
            if proposal is not None:
                results.append((proposal, outcome))  # type: ignore[arg-type]
            if self._applied_at > until and entry is not last:
                self._continue_later(entries, entry, iter(()))
                self._member.schedule_work(self._next_slices)
                last = entry
                break
        self._finish_batch(last, results)

    def _apply_request(self, field: str, message: Any, caller: Caller | None, index: int) -> Outcome:
        start_time = self._applied_at
        outcome = self._machine.apply(field, message, start_time, caller, index)
        if type(outcome) is ApplyResult:
            if outcome.changes:
                self._hub.notify(outcome.revision, outcome.changes)
            if outcome.compaction is not None:
                self._compact(outcome.compaction, index)
            if not outcome.within_quota:
                outcome = self._reject_for_quota()
        self._applied_at = ended = self._now()
        seconds = ended - start_time
        durations = self._durations
        if seconds < durations.fast_below and type(outcome) is ApplyResult:
            durations.quick[field] += 1
            durations.quick_seconds[field] += seconds
        elif not isinstance(outcome, SlicedWork):
            durations.record_apply(field, message, outcome, seconds)
        elif field == "lease_revoke":
            self._sliced_revoke = message.ID
        return outcome

    def _reject_for_quota(self) -> NoSpace:
        if not (self.replaying or self._machine.alarms.get(NOSPACE)):
            self._member.raise_no_space()
        return NoSpace()

    def _compact(self, compaction: Compaction, index: int) -> None:
        compaction.is_cached &= index > self._last_before
        self._compactions.add(compaction)

    def _apply_conf_change(self, entry: Entry) -> ApplyResult | EtcdError:
        change = decode_conf_change(entry.data)
        membership, log, own_id = self._machine.membership, self._member.log, self._consensus.engine.node_id
        old = membership.members.get(change.node_id)
        outcome = self._machine.apply_conf_change(change)
        if isinstance(outcome, ApplyResult):
            log_applied(log, own_id, membership, change, old)
            if entry.request is not None:
                log_requested(log, own_id, change)
            self._consensus.engine.apply_conf_change(change)
            self._member.members_changed()
            self._backend.put(Bucket.META, CONF_STATE, membership.conf_state_json())
        else:
            log.error("Validation on configuration change failed", error=outcome)
        return outcome

    def _finish_batch(self, last: Entry, results: list[AppliedProposal]) -> None:
        """Finish applying a batch of entries, of which ``last`` is the final entry.

        This method writes the changes to the backend, notifies the watchers and responds to the clients. ``results``
        lists the proposals to respond to, each with its result.
        """
        self._commit(last, True)
        self._advance(last.index, last.term)
        self._notify_watchers()
        if results:
            self._pending.respond(results)

    def _commit(self, last: Entry, may_wait: bool = False) -> None:
        """Write the changes up to the entry ``last`` to the backend.

        If ``may_wait`` is true, the backend may postpone the write and combine it with a later write. If the write
        fails, the member rejects further writes. The entries are not lost in that case, because they are in the WAL.
        """
        self._backend.put(_META, CONSISTENT_INDEX, last.index.to_bytes(8, "big"))
        if last.term != self._stored_term:
            self._backend.put(Bucket.META, TERM, last.term.to_bytes(8, "big"))
            self._stored_term = last.term
        try:
            if may_wait:
                self._backend.commit_eventually()
            else:
                self._backend.commit()
            self._machine.quota.refresh()
            self._committed(last.index, last.term)
        except DiskFailure as failure:
            if self.replaying:  # no client has received a response yet
                raise
            self._availability.disk_failed(failure)

    def _notify_watchers(self) -> None:
        start_time = self._now()
        responses = self._hub.flush()
        if responses:
            self._durations.record_watch_responses(responses, self._now() - start_time)

    # -- slices -------------------------------------------------------------------------------------------------

    def _begin_slices(
        self, entries: list[Entry], entry: Entry, work: SlicedWork, results: list[AppliedProposal]
    ) -> None:
        """Start applying an entry that is too large to apply in one step.

        This method first writes the results of the batch's earlier entries to the backend, and responds to their
        clients. The batch's later entries wait until the large entry is complete.

        Args:
            entries: The whole batch.
            entry: The large entry.
            work: The steps that apply the large entry.
            results: The proposals of the earlier entries, each with its result.
        """
        self._continue_later(entries, entry, self._apply_in_slices(entry, work))
        if entry is not entries[0]:
            self._finish_batch(entries[entry.index - entries[0].index - 1], results)
        if self.replaying:
            for _ in self._slices or ():
                pass
            self._slices = None
        else:
            self._member.schedule_work(self._next_slices)

    def _continue_later(self, entries: list[Entry], entry: Entry, slices: Iterator[None]) -> None:
        """Save the unfinished work for ``entry``, and queue the rest of ``entries`` until that work is done.

        ``slices`` is an iterator that performs one short step of the work each time it is advanced.
        """
        self._queued = entries[entry.index - entries[0].index + 1 :]
        self._slices = slices

    def _queue_entries(self, entries: list[Entry]) -> None:
        """Queue ``entries`` until the large entry that is currently being applied is complete.

        If the queue grows too long, the member starts rejecting new requests.
        """
        self._queued += entries
        self._count_queued(_size(entries))
        if self.is_full or (len(self._queued) > MAX_APPLY_BACKLOG and self._is_blocked()):
            self._availability.transition(Event.FELL_BEHIND)

    def _is_blocked(self) -> bool:
        return self._store.has_draft or self._backend.is_stalled()

    def _count_queued(self, size: int) -> None:
        self._queued_bytes += size
        self.is_full = self._queued_bytes > MAX_BACKLOG_BYTES

    def _apply_queued(self) -> None:
        """Apply the queued entries. Stop after starting an entry that is too large to apply in one step."""
        while self._queued and self._slices is None:
            entries, self._queued = self._queued, []
            self._apply(entries)
            self._count_queued(-_size(entries[: len(entries) - len(self._queued)]))

    def _next_slices(self) -> None:
        """Continue applying a large entry for a few time slices, and then let other work run on the event loop."""
        if self._slices is None:  # a snapshot has replaced the state
            return
        if self._backend.is_stalled():
            self._member.schedule_work(self._next_slices, STALL_POLL_SECONDS)
            return
        if not self._run_slices():
            self._member.schedule_work(self._next_slices)
            return
        self._slices = None
        self._availability.transition(Event.CAUGHT_UP)
        self._apply_queued()

    def _run_slices(self) -> bool:
        """Continue applying a large Raft log entry, and return True if the entry is now fully applied.

        Each call does a limited amount of work, so that the event loop is not blocked.
        """
        assert self._slices is not None
        half = self._now() + MAX_APPLY_SECONDS / 2
        for _ in range(MAX_SLICES):
            if next(self._slices, self) is self:
                return True
            if self._now() > half:
                break
        if gc.get_count()[0] > GC_THRESHOLD:
            gc.collect(0)
        return False

    def _apply_in_slices(self, entry: Entry, work: SlicedWork) -> Iterator[None]:
        """Apply one large entry in short steps, and yield between the steps so that other work can run.

        Reads see none of the entry's changes until all of them have been made. A single step then makes the changes
        visible and commits them to the backend, together with the entry's index.
        """
        proposal: Any = entry.request
        start_time = self._now()
        outcome: ApplyResult | EtcdError | None = None
        try:
            for outcome in work.steps:
                if outcome is None:
                    yield
        except EtcdError as error:
            if self._store.has_draft:  # it is too late to reject the request
                raise
            outcome = as_result(error)
        assert outcome is not None
        self._commit(entry)
        self._advance(entry.index, entry.term)
        if isinstance(outcome, ApplyResult):
            if outcome.changes:
                yield from self._hub.notify_steps(outcome.revision, outcome.changes)
            if not work.within_quota:
                outcome = self._reject_for_quota()
        self._notify_watchers()
        field, message, _ = entry_codec.decode(entry.data)
        self._durations.record_apply(field, message, outcome, self._now() - start_time)
        if proposal is not None:
            self._pending.respond([(proposal, outcome)])
        self._sliced_revoke = 0
        for rest in work.cleanup:
            yield from rest


def _size(entries: list[Entry]) -> int:
    return sum([len(entry.data) for entry in entries]) + REQUEST_OVERHEAD * len(entries)
