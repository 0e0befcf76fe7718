"""The applier: committed entries become state, in order, and their callers are answered.

One batch is one atomic write of the backend, with the index of its last entry.  An entry about very many keys is
applied in slices, one a turn: until its end all calls read the state before it, and the entries behind it wait.
"""

from __future__ import annotations

import gc
from collections.abc import Callable, Iterator
from math import inf
from typing import Any, Final, Protocol

from pyetcd.consensus.raft.conf_change import decode_conf_change
from pyetcd.consensus.raft.records import Entry, EntryType
from pyetcd.errors import DiskFailure, EtcdError, NoSpace
from pyetcd.line_log import LineLog
from pyetcd.member.consensus import Consensus
from pyetcd.member.header import ResponseHeaders
from pyetcd.member.membership_log import log_applied, log_requested
from pyetcd.member.parts import State
from pyetcd.member.pending import Answer, Pending
from pyetcd.member.phase import Availability, Event
from pyetcd.member.timings import RequestTimings
from pyetcd.pb import raft_pb2
from pyetcd.state.apply import payload
from pyetcd.state.apply.result import ApplyResult, SlicedWork
from pyetcd.state.apply.v2_requests import FIRST_BYTE, modern
from pyetcd.state.auth.caller import Caller
from pyetcd.state.cluster.alarms import NOSPACE
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.compaction import Compaction

CONSISTENT_INDEX: Final = b"consistent_index"
TERM: Final = b"term"
CONF_STATE: Final = b"confState"
CONF_CHANGE: Final = int(EntryType.CONF_CHANGE)
MOST_BEHIND: Final = 5000
"""Committed entries that may wait to be applied; with more, new requests are refused, as in etcd."""

TURN: Final = 0.005
"""Seconds after which the rest of a batch waits for the next turn."""
SLICES: Final = 4
"""Slices of one entry in one turn, when they are done within half of its time."""
YOUNG: Final = 5000
"""New objects that are collected between two slices, before there are so many that the collector takes 10 ms."""

Outcome = ApplyResult | EtcdError | SlicedWork


class Owner(Protocol):
    """The member as its applier needs it."""

    @property
    def now(self) -> Callable[[], float]:
        """Return the time of the loop's clock."""

    @property
    def committed(self) -> Callable[[int, int], object]:
        """Called with index and term of each batch once it is in the backend."""

    @property
    def log(self) -> LineLog: ...

    def next_turn(self, work: Callable[[], object]) -> None:
        """Run ``work`` in a later turn of the member."""

    def members_changed(self) -> None:
        """Have the connections to other members follow the new membership."""

    def raise_no_space(self) -> None:
        """Raise the alarm for want of space: something was stored above the quota, whichever member let it in."""


class Applier:
    """Applies committed entries and answers the proposals behind them.

    header     made of the last applied entry
    term       of the last entry that this run has applied completely; 0 before the first
    replaying  True until there is a leader: the log's old entries are applied without a pause, as nothing else waits,
               and a failing backend ends the start
    """

    def __init__(
        self,
        state: State,
        consensus: Consensus,
        pending: Pending,
        availability: Availability,
        durations: RequestTimings,
        member: Owner,
    ) -> None:
        self.header = ResponseHeaders(state.machine.membership.cluster_id, consensus.engine.node_id)
        self.term = 0
        self.replaying = True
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
        self._stored_term = 0  # the term that this applier has stored in this state
        self._applied_at = 0.0  # loop time at the end of the entry before
        self._last_before = consensus.engine.last_index  # the last entry that earlier runs have left in the log
        self._slices: Iterator[None] | None = None  # slices left of the entry that is being applied
        self._behind: list[Entry] = []  # committed entries that wait for its end
        self._waiting_revokes: dict[int, int] = {}  # index by lease ID, for the entries up to _scanned_index
        self._scanned_index = 0
        self._sliced_revoke = 0  # the last lease that had so many keys that its revocation took slices

    @property
    def busy(self) -> bool:
        """True while an entry is being applied in slices."""
        return self._slices is not None

    def has_waiting_revoke(self, lease: int) -> bool:
        """Return whether a committed revocation of this lease is being applied in slices, or waits for its turn."""
        if self.busy and lease == self._sliced_revoke:
            return True
        behind = self._behind
        if not behind:
            self._waiting_revokes.clear()
            return False
        for entry in behind[max(0, self._scanned_index + 1 - behind[0].index) :]:
            if entry.type != CONF_CHANGE and entry.data[:1] >= FIRST_BYTE:
                field, message, _ = payload.decode(entry.data)
                if field == "lease_revoke":
                    self._waiting_revokes[message.ID] = entry.index
        self._scanned_index = behind[-1].index
        return self._waiting_revokes.get(lease, 0) >= behind[0].index

    def apply(self, entries: list[Entry]) -> None:
        """Apply committed entries now, or as soon as those before them are applied."""
        if self._slices is not None:
            self._wait_behind(entries)
            return
        self._apply(entries)
        if self._behind:
            self._apply_behind()

    def replaced(self) -> None:
        """Go on with another state, which has the entries that were on their way into the old one, too."""
        self._slices = None
        self._behind.clear()
        self._stored_term = 0
        self._availability.on(Event.CAUGHT_UP)

    def restored(self, metadata: raft_pb2.SnapshotMetadata) -> None:
        """Note that the state is that of the leader at this entry, and that the log knows it."""
        self.header.set_term(metadata.term)
        self._advance(metadata.index, metadata.term)

    def _advance(self, index: int, term: int) -> None:
        self.term = term
        self._consensus.engine.applied(index)

    # -- one batch ----------------------------------------------------------------------------------------------

    def _apply(self, entries: list[Entry]) -> None:
        """Apply entries up to the first one that takes slices, or until the turn has been long enough."""
        self._applied_at = self._now()
        until = inf if self.replaying else self._applied_at + TURN
        answers: list[Answer] = []
        last = entries[-1]
        if last.term != self.header.term:
            self.header.set_term(last.term)
        for entry in entries:
            proposal: Any = entry.request
            if entry.type == CONF_CHANGE:
                outcome: Outcome = self._apply_conf_change(entry)
            elif proposal is not None:
                outcome = self._apply_request(proposal.field, proposal.message, proposal.caller, entry.index)
            elif data := entry.data if entry.data[:1] >= FIRST_BYTE else modern(entry).data:
                outcome = self._apply_request(*payload.decode(data), entry.index)
            else:
                continue
            if type(outcome) is SlicedWork:
                self._begin_slices(entries, entry, outcome, answers)
                return
            if proposal is not None:
                answers.append((proposal, outcome))  # type: ignore[arg-type]
            if self._applied_at > until and entry is not last:
                self._go_on_later(entries, entry, iter(()))
                self._member.next_turn(self._next_slices)
                last = entry
                break
        self._conclude(last, answers)

    def _apply_request(self, field: str, message: Any, caller: Caller | None, index: int) -> Outcome:
        began = self._applied_at
        outcome = self._machine.apply(field, message, began, caller, index)
        if type(outcome) is ApplyResult:
            if outcome.changes:
                self._hub.notify(outcome.revision, outcome.changes)
            if outcome.compaction is not None:
                self._compact(outcome.compaction, index)
            if not outcome.fits:
                outcome = self._refuse_for_space()
        self._applied_at = ended = self._now()
        seconds = ended - began
        durations = self._durations
        if seconds < durations.fast_below and type(outcome) is ApplyResult:
            durations.quick[field] += 1
            durations.quick_seconds[field] += seconds
        elif not isinstance(outcome, SlicedWork):
            durations.applied(field, message, outcome, seconds)
        elif field == "lease_revoke":
            self._sliced_revoke = message.ID
        return outcome

    def _refuse_for_space(self) -> NoSpace:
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

    def _conclude(self, last: Entry, answers: list[Answer]) -> None:
        """Store the state up to the entry ``last``, then tell watchers and callers."""
        self._commit(last)
        self._advance(last.index, last.term)
        self._tell_watchers()
        self._pending.answer(answers)

    def _commit(self, last: Entry) -> None:
        """Store the changes up to the entry ``last`` in the backend.

        When that takes no more, its entries are still in the log, and count; but nothing is added to the state.
        """
        self._backend.put(Bucket.META, CONSISTENT_INDEX, last.index.to_bytes(8, "big"))
        if last.term != self._stored_term:
            self._backend.put(Bucket.META, TERM, last.term.to_bytes(8, "big"))
            self._stored_term = last.term
        try:
            self._backend.commit()
        except DiskFailure as failure:
            if self.replaying:  # nothing was promised yet
                raise
            self._availability.disk_failed(failure)
            return
        self._machine.quota.refresh()
        self._committed(last.index, last.term)

    def _tell_watchers(self) -> None:
        began = self._now()
        responses = self._hub.flush()
        if responses:
            self._durations.watched(responses, self._now() - began)

    # -- slices -------------------------------------------------------------------------------------------------

    def _begin_slices(self, entries: list[Entry], entry: Entry, work: SlicedWork, answers: list[Answer]) -> None:
        """Begin an entry that takes slices: those before it are concluded, those behind it wait."""
        self._go_on_later(entries, entry, self._apply_in_slices(entry, work))
        if entry is not entries[0]:
            self._conclude(entries[entry.index - entries[0].index - 1], answers)
        if self.replaying:
            for _ in self._slices or ():
                pass
            self._slices = None
        else:
            self._member.next_turn(self._next_slices)

    def _go_on_later(self, entries: list[Entry], entry: Entry, slices: Iterator[None]) -> None:
        """Have the entries behind ``entry`` wait until ``slices`` are done."""
        self._behind = entries[entry.index - entries[0].index + 1 :]
        self._slices = slices

    def _wait_behind(self, entries: list[Entry]) -> None:
        """Have entries wait until the present one is applied; not too many may wait behind a long one."""
        self._behind += entries
        if self._store.drafting and len(self._behind) > MOST_BEHIND:
            self._availability.on(Event.FELL_BEHIND)

    def _apply_behind(self) -> None:
        """Apply the entries that have waited, up to the next one that takes slices."""
        while self._behind and self._slices is None:
            entries, self._behind = self._behind, []
            self._apply(entries)

    def _next_slices(self) -> None:
        """Do a few slices, once a turn, so that all else has its turn in between."""
        if self._slices is None:  # another state has come
            return
        if not self._is_through():
            self._member.next_turn(self._next_slices)
            return
        self._slices = None
        self._availability.on(Event.CAUGHT_UP)
        self._apply_behind()

    def _is_through(self) -> bool:
        """Do the slices of one turn; return True when there are no more."""
        assert self._slices is not None
        half = self._now() + TURN / 2
        for _ in range(SLICES):
            if next(self._slices, self) is self:
                return True
            if self._now() > half:
                break
        if gc.get_count()[0] > YOUNG:
            gc.collect(0)
        return False

    def _apply_in_slices(self, entry: Entry, work: SlicedWork) -> Iterator[None]:
        """Apply one entry in slices.

        The state changes in the turn in which it is stored with the entry's index: between two slices of this.
        """
        proposal: Any = entry.request
        began = self._now()
        outcome: ApplyResult | EtcdError | None = None
        try:
            for outcome in work.steps:
                if outcome is None:
                    yield
        except EtcdError as error:
            if self._store.drafting:  # too late for a refusal
                raise
            outcome = error
        assert outcome is not None
        self._commit(entry)
        self._advance(entry.index, entry.term)
        if isinstance(outcome, ApplyResult):
            if outcome.changes:
                yield from self._hub.notify_steps(outcome.revision, outcome.changes)
            if not work.fits:
                outcome = self._refuse_for_space()
        self._tell_watchers()
        field, message, _ = payload.decode(entry.data)
        self._durations.applied(field, message, outcome, self._now() - began)
        if proposal is not None:
            self._pending.answer([(proposal, outcome)])
        for rest in work.rest:
            yield from rest
