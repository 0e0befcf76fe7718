"""The Raft engine for a cluster with one voter. It assigns the same terms and indexes as etcd.

A single voter needs no messages, because it is its own quorum. The engine only has to order the writes and to assign
terms and indexes, which clients and tools can see. A new cluster is in term 2 at index 2 before its first proposal
(docs/protocol/membership.md#fresh-cluster-numbers).

The engine passes through three roles:

1. Follower: The engine returns the committed entries in the log, so that the member can apply them.
2. Candidate: After ``campaign`` is called, the engine votes for itself.
3. Leader: The engine is the leader once its vote is on disk. It then commits each entry as soon as the entry is on
   disk.

The engine never steps down. After a restart, the member builds a new engine, which starts as a follower.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyetcd.consensus.raft.conf_change import ConfChange
from pyetcd.consensus.raft.engine import Role
from pyetcd.consensus.raft.ready import ReadState, Ready
from pyetcd.consensus.raft.wal_records import Entry, EntryType, HardState
from pyetcd.errors import NoLeader


class SingleNodeEngine:
    """The Raft engine for a cluster with one voter.

    For the first start of a member, call :meth:`bootstrap` instead of the constructor. The constructor raises
    ValueError if the log and the hard state are inconsistent.

    Args:
        node_id: The ID of the only voter.
        hard_state: The hard state that was read from disk.
        entries: The log entries after the applied index, in ascending order and without gaps.
        applied: The index of the last applied entry.
    """

    is_single_node = True
    may_have_ready = True
    is_replicating = False
    has_forwarded = False
    __slots__ = (
        "_committed",
        "_election_wanted",
        "_hard_state",
        "_number",
        "_persisted_index",
        "_reads",
        "_term_start",
        "_unstable",
        "_waiting",
        "applied_index",
        "commit_index",
        "holds_forwarded",
        "last_index",
        "leader",
        "node_id",
        "role",
        "term",
        "vote",
    )

    def __init__(self, node_id: int, hard_state: HardState, entries: Sequence[Entry], applied: int) -> None:
        self.node_id = node_id
        self.holds_forwarded = False
        self.role = Role.FOLLOWER
        self.leader = 0
        self.term = hard_state.term
        self.vote = hard_state.vote
        self.applied_index = applied
        self.last_index = entries[-1].index if entries else applied
        # The commit index is written lazily (Ready, rule 2), so the state may be ahead of it.
        self.commit_index = max(hard_state.commit, applied)
        self._check(hard_state, entries)
        known = self.commit_index - applied
        self._committed = list(entries[:known])  # committed entries for the next Ready
        self._waiting = list(entries[known:])  # returned in a Ready or on disk, but not committed yet
        self._unstable: list[Entry] = []  # not returned in a Ready yet
        self._hard_state = hard_state  # as of the last Ready
        self._persisted_index = self.last_index
        self._reads: list[object] = []
        self._number = 0
        self._election_wanted = False
        self._term_start = 0  # index of this leader's first entry

    def _check(self, hard_state: HardState, entries: Sequence[Entry]) -> None:
        """Raise ValueError if the Raft log has a gap after the applied index, or ends before the commit index."""
        for expected, entry in enumerate(entries, start=self.applied_index + 1):
            if entry.index != expected:
                raise ValueError(
                    f"the Raft log has a gap: expected entry {expected}, found entry {entry.index}. "
                    "Restore the member from a snapshot"
                )
        if self.last_index < hard_state.commit:
            raise ValueError(
                f"the Raft log ends at entry {self.last_index}, but entry {hard_state.commit} was committed. "
                "The WAL has lost entries. Restore the member from a snapshot"
            )

    @classmethod
    def bootstrap(cls, node_id: int, entries: Sequence[Entry]) -> SingleNodeEngine:
        """Create the Raft engine of a new member.

        ``entries`` are the initial log entries from bootstrap_entries(). The engine treats those entries as committed.
        """
        engine = cls(node_id, HardState(), (), 0)
        engine.term = 1
        engine._unstable = list(entries)
        engine.last_index = engine.commit_index = entries[-1].index
        return engine

    # -- inputs ---------------------------------------------------------------------------------------------------

    def campaign(self) -> None:
        """Start a new term and vote for this member, as soon as all committed entries are applied.

        Raft requires this order, because a committed entry may change the set of voters.
        """
        self._election_wanted = self.role is Role.FOLLOWER
        self._campaign_if_due()

    def propose(self, batch: Sequence[tuple[bytes, object]]) -> None:
        self._require_leader()
        term, index = self.term, self.last_index
        unstable = self._unstable
        for data, request in batch:
            index += 1
            unstable.append(Entry(term, index, 0, data, request))
        self.last_index = index

    def propose_conf_change(self, data: bytes, request: object = None) -> None:
        self._require_leader()
        self._append(EntryType.CONF_CHANGE, data, request)

    last_read_index_id = 0  # a single node sends no ReadIndex requests

    def read_index(self, context: object) -> None:
        """Queue a linearizable read, which receives the commit index as its read index.

        No quorum check is needed, because no other member can have been elected. However, the read must wait until an
        entry of the current term is committed. Until then, the commit index may not cover all writes that this member
        acknowledged before its restart. The first call to ready() after that commit returns the read index.
        """
        self._require_leader()
        self._reads.append(context)

    def tick(self) -> None:
        """Do nothing, because a single node has no election timeout."""

    def step(self, message: bytes) -> None:
        """Drop the message. Raft ignores messages from unknown members, and a single node knows no other member."""

    def apply_conf_change(self, change: ConfChange) -> None:
        """Do nothing, because no voter can be added while this engine is in use."""

    def matched(self) -> dict[int, int]:
        return {self.node_id: self.last_index}

    def transfer_leader(self, member: int) -> None:
        """Do nothing, because a single node has no other member to transfer leadership to."""

    def peer_exited(self, member: int) -> None: ...
    def reclaim_proposals(self, message: bytes) -> list[tuple[bytes, object]]:
        return []

    def broadcast_commit(self) -> None: ...
    def report_unreachable(self, member: int) -> None: ...
    def report_snapshot(self, member: int, arrived: bool) -> None: ...
    def compact(self, index: int) -> None: ...

    def persisted(self, ready: Ready) -> None:
        """Record that a Ready batch is on disk.

        A leader then commits the batch's entries. A candidate becomes the leader if the batch contains its vote for
        itself.
        """
        if ready.entries:
            self._persisted_index = ready.entries[-1].index
        if self.role is Role.LEADER:
            # Entries of earlier terms are committed only together with the leader's own first entry (thesis 3.6.2).
            if self._persisted_index >= self._term_start:
                self.commit_index = self._persisted_index
        elif self.role is Role.CANDIDATE and ready.hard_state is not None and ready.hard_state.term == self.term:
            self._become_leader()
        self._queue_committed()

    def applied(self, index: int) -> None:
        """Record the applied index. Raises ValueError if the index is not committed or has decreased."""
        if not self.applied_index <= index <= self.commit_index:
            raise ValueError(
                f"applied index {index} is outside the valid range {self.applied_index}..{self.commit_index}"
            )
        self.applied_index = index
        if self._election_wanted:
            self._campaign_if_due()

    # -- outputs --------------------------------------------------------------------------------------------------

    def ready(self) -> Ready | None:
        previous = self._hard_state
        numbers = self.term, self.vote, self.commit_index
        state = previous if numbers == previous else HardState(*numbers)
        entries, committed = self._unstable, self._committed
        reads = self._reads if self._reads and self.commit_index >= self._term_start else None
        if not (entries or committed or reads) and state is previous:
            return None
        must_sync = bool(entries) or state[:2] != previous[:2]
        self._number += 1
        ready = Ready(self._number, None if state is previous else state, entries, committed, must_sync)
        self._hard_state = state
        self._waiting += entries
        # Replace even empty lists, so that the lists in the returned Ready do not grow later.
        self._unstable = []
        self._committed = []
        if reads:
            ready.reads = [ReadState(context, self.commit_index) for context in reads]
            self._reads = []
        return ready

    # -- internals ------------------------------------------------------------------------------------------------

    def _require_leader(self) -> None:
        if self.role is not Role.LEADER:
            raise NoLeader

    def _append(self, kind: int, data: bytes, request: object) -> None:
        self.last_index += 1
        self._unstable.append(Entry(self.term, self.last_index, kind, data, request))

    def _campaign_if_due(self) -> None:
        if self._election_wanted and self.applied_index == self.commit_index:
            self._election_wanted = False
            self.role = Role.CANDIDATE
            self.term += 1
            self.vote = self.node_id

    def _become_leader(self) -> None:
        self.role = Role.LEADER
        self.leader = self.node_id
        self._term_start = self.last_index + 1
        self._append(EntryType.NORMAL, b"", None)

    def _queue_committed(self) -> None:
        """Queue entries to be applied once they are both committed and on disk."""
        waiting = self._waiting
        count = min(self.commit_index, self._persisted_index) - waiting[0].index + 1 if waiting else 0
        if count <= 0:
            return
        self._committed = self._committed + waiting[:count] if self._committed else waiting[:count]
        self._waiting = waiting[count:]
