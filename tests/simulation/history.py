"""Records everything that happens in a simulation, and checks the results against the model in tests/model.py.

All members must apply the same entry at each index, even across crashes. The reference model applies each entry too.
The model therefore provides the expected response to every request and the expected state after every entry.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from math import inf
from operator import itemgetter
from typing import TYPE_CHECKING, Any

from pyetcd.consensus.raft import Entry
from pyetcd.state.apply import entry_codec
from pyetcd.storage.wal_reader import WalContents, read_wal
from tests.model import KV, DeleteRange, Event, Model, Op, OpReply, Put, Range, Refused, Txn, in_range
from tests.simulation.durability import Durability
from tests.simulation.lease_rules import LeaseRules
from tests.simulation.raft_rules import RaftRules
from tests.simulation.rejections import OLD_REVISION, RejectionModel, Users
from tests.state.apply import translate

if TYPE_CHECKING:
    from tests.simulation.node import Node

LEASE_EXISTS = "etcdserver: lease already exists"
Outcome = OpReply | int | str
Request = tuple[str, bytes]  # the name of the request's field in a log entry, and the serialized request


class History:
    """The entries, states, events and request outcomes of a simulation. ``report`` is called for each violation."""

    def __init__(self, report: Callable[[str], object]) -> None:
        self.report = report
        self.requests: dict[Request, Op] = {}  # the model operation of each client request
        self.request_counts: Counter[Request] = Counter()
        self.denied: Counter[Request] = Counter()  # requests whose error said that they had no effect
        self.outcomes: dict[Request, list[Outcome]] = {}
        self._elected: dict[int, float] = {}  # when the leader of each term was elected
        self.leases = LeaseRules(report)
        self._disks: dict[str, Durability] = {}  # by node
        self.model = Model()
        self.states: dict[int, dict[bytes, KV]] = {1: {}}
        self.events: dict[int, list[Event]] = {}
        self.seen = 1  # the highest revision in any response
        self._logs: dict[str, dict[int, Entry]] = {}  # by node and index
        self._applied_index: dict[str, int] = {}  # the last applied index of each node
        self._applied: list[Entry] = []  # the entries that any node has applied, starting at index 1
        self.rejections = RejectionModel(self.model)
        # the revision, compact revision and users after each entry, by index
        self._state_by_index = [(1, -1, self.rejections.users)]
        self.rules = RaftRules(report)

    # -- events of nodes --------------------------------------------------------------------------------------------

    def recovered(self, node: Node, applied: int, contents: WalContents) -> None:
        """Check the WAL contents after index ``applied`` that the node recovered at startup."""
        self._applied_index[node.name] = applied
        self._logs[node.name] = {entry.index: entry for entry in contents.entries}
        self.rules.wrote(contents.entries)
        disk = self._disks.setdefault(node.name, Durability(node.name, partial(self._report_data_loss, node)))
        disk.recovered(applied, contents.entries, contents.hard_state)

    def _report_data_loss(self, node: Node, text: str) -> None:
        if not node.has_corrupt_wal:  # A corrupt last record is indistinguishable from a torn write.
            self.report(text)

    def logged(self, node: Node, entries: list[Entry]) -> None:
        """Record entries that are about to be written."""
        self._logs[node.name].update({entry.index: entry for entry in entries})
        self._disks[node.name].writing(entries)

    def saved(self, node: Node, entries: list[Entry]) -> None:
        """Record entries that are on disk."""
        self.rules.wrote(entries)
        self._disks[node.name].synced(entries)

    def installed(self, node: Node, index: int) -> None:
        """Record that a snapshot has replaced the state on the node's disk."""
        self._disks[node.name].installed(index)

    def sent(self, node: Node, message: bytes) -> None:
        self._disks[node.name].sent(message)

    def applied(self, node: Node, index: int) -> None:
        log = self._logs[node.name]
        for at in range(self._applied_index[node.name] + 1, index + 1):
            if at > len(self._applied):
                self._apply_entry(log[at], node)
            elif log[at].row() != self._applied[at - 1].row():
                self.report(f"member {node.name} applied an entry at index {at} that differs from the committed entry")
        self.restored(node, index)

    def restored(self, node: Node, index: int) -> None:
        """Check the node's revision at ``index``, which the node reached by applying entries or through a snapshot."""
        self._applied_index[node.name] = index
        self._try_recovery(node, index)
        revision = self._state_by_index[index][0]
        if node.store.revision != revision:
            self.report(f"member {node.name} has revision {node.store.revision} at index {index}, expected {revision}")

    def _try_recovery(self, node: Node, applied: int) -> None:
        """Check what a restart would recover now.  Random crashes rarely hit the short time after an overwrite."""
        disk = self._disks[node.name]
        if node.accepted is None and disk.has_recent_overwrite(applied):
            disk.check_log(applied, read_wal(node.wal.directory, applied).entries)

    def record_leader(self, node: Node) -> None:
        self.rules.record_leader(node.name, node.member.engine.term)
        self._elected.setdefault(node.member.engine.term, node.loop.now())

    def check_leadership(self, node: Node) -> None:
        """Check the invariants of a leader, which fail much more often than a client happens to observe the effect."""
        member, term = node.member, node.member.engine.term
        if not member.is_leader:
            return
        if member.applier.term == term and not member.lessor.primary:
            self.report(f"leader {node.name} applied an entry of its own term but did not take over the leases")
        replaced = min((when for later, when in self._elected.items() if later > term), default=inf)
        overlap = member.leadership.confirmed_until - replaced
        if overlap > member.limits.election_timeout:
            self.report(f"leader {node.name} would renew leases for {overlap:.3f} s after its successor's election")
        if replaced == inf:
            for lease in member.lessor._leases.values():
                self.leases.check_deadline(lease.id, lease.deadline)

    # -- the model --------------------------------------------------------------------------------------------------

    def _apply_entry(self, entry: Entry, node: Node) -> None:
        self._applied.append(entry)
        if entry.data and not entry.type:
            field, message, caller = entry_codec.decode(entry.data)
            request = field, message.SerializeToString()
            try:
                self.rejections.check(field, message, self.requests.get(request), caller)
                outcome = self._execute(request, message, node)
            except Refused as refused:
                outcome = refused.text
            self.outcomes.setdefault(request, []).append(outcome)
            self.states.update(self.model.states)
            self.events.update(self.model.events)
        self._state_by_index.append((self.model.revision, self.model.compacted, self.rejections.users))

    def _execute(self, request: Request, message: Any, node: Node) -> Outcome:
        model, field = self.model, request[0]
        if field == "compaction":
            model.compact(message.revision)
        elif field == "lease_grant":
            if message.ID in model.leases:
                raise Refused(LEASE_EXISTS)
            model.grant(message.ID)
            self.leases.grant_applied(message.ID)
        elif field == "lease_revoke":
            model.revoke(message.ID)
            self.leases.revocation_applied(message.ID, node.loop.now())
        self.rejections.apply_entry(field, message)
        op = self.requests.get(request)
        if isinstance(op, Txn):
            return model.txn(op)
        if isinstance(op, Put):
            return model.put(op)
        if isinstance(op, DeleteRange):
            return model.delete_range(op)
        return model.revision

    # -- checks of client responses ---------------------------------------------------------------------------------

    def ask(self, request: Request, op: Op) -> None:
        """Record a request that a client is about to send."""
        self.request_counts[request] += 1
        self.requests[request] = op

    def read(self, op: Range, actual: Outcome, since: int, user: str) -> None:
        """Check that a read is linearizable.

        The response must match a state at or after revision ``since``, the highest revision that any client had seen
        when the read began.
        """
        candidates = {*self._state_by_index[bisect_left(self._state_by_index, since, key=itemgetter(0)) :]}
        if actual == OLD_REVISION and len({users for *_, users in candidates}) > 1:
            return
        if actual not in (self._expected_read(op, user, *state) for state in candidates):
            self.report(f"non-linearizable read: {op} returned {actual}, which matches no state since revision {since}")

    def _expected_read(self, op: Range, user: str, revision: int, compacted: int, users: Users) -> Outcome:
        try:
            users.check_reader(user, translate.request(op))
            return Model(revision, compacted, self.states).range(op)
        except Refused as refused:
            return refused.text

    def wrote(self, request: Request, actual: Outcome) -> None:
        """Check that the response to a write matches the model's result for the same entry."""
        if actual not in self.outcomes.get(request, ()):
            write = self.requests.get(request, request)
            self.report(f"{write} returned {actual}, expected one of {self.outcomes.get(request)}")

    def events_in(self, interval: DeleteRange, start: int) -> list[Event]:
        """Return the events for the keys in ``interval`` from revision ``start`` on, without their previous values."""
        changes = [event for revision in sorted(self.events) if revision >= start for event in self.events[revision]]
        return [replace(e, prev=None) for e in changes if in_range(e.kv.key, interval.key, interval.end)]

    def check_denied(self) -> None:
        """Check that no write was applied after its error said that the write had no effect.

        Revocations are exempt, because the leader also revokes leases when they expire.
        """
        for request, count in self.denied.items():
            if (
                request[0] != "lease_revoke"
                and len(self.outcomes.get(request, ())) > self.request_counts[request] - count
            ):
                self.report(f"{self.requests[request] or request} was applied although it was reported as not stored")
