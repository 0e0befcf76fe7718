"""The Raft engine for a member of a multi-node cluster, which may include upstream etcd members.

The Raft extension (pyetcd.consensus.raft.raftcore) implements the protocol. Importing this module raises ImportError if
the extension was not built. This module converts the extension's tuples to the types in
:mod:`pyetcd.consensus.raft.ready`, and tracks requests that can be lost on their way to the leader.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from pyetcd.consensus.raft.conf_change import ConfChange, decode_conf_change
from pyetcd.consensus.raft.engine import Engine, Role
from pyetcd.consensus.raft.fast_failover import EarlyElection
from pyetcd.consensus.raft.in_flight_requests import ForwardedProposals, InFlightProposals, ReadIndexBatcher
from pyetcd.consensus.raft.raftcore import Core
from pyetcd.consensus.raft.ready import ReadState, Ready
from pyetcd.consensus.raft.rust_extension_check import check_extension
from pyetcd.consensus.raft.wal_records import ConfState, Entry, HardState, with_min_term
from pyetcd.errors import NoLeader
from pyetcd.pb import raft_pb2

check_extension()

PROPOSAL: Final = b"\x08\x02"  # the prefix of a raftpb.Message of type MsgProp
READ_INDEX: Final = b"\x08\x0f"  # the prefix of MsgReadIndex
SNAPSHOT: Final = b"\x08\x07"  # the prefix of MsgSnap
ROLES: Final = (Role.FOLLOWER, Role.CANDIDATE, Role.LEADER)


class ClusterEngine:
    """The Raft engine of one member in a multi-node cluster.

    To start a new cluster, call :meth:`bootstrap` instead of the constructor. To join an existing cluster, pass an
    empty log and an empty hard state.

    Args:
        node_id: The ID of this member.
        entries: The log entries after the last applied entry.
        applied: The index of the last applied entry.
        applied_term: The term of the last applied entry.
        members: The membership as of the last applied entry.
        chance: A function that takes n and returns a random number below n. The engine uses the function to randomize
            the election timeout, so that split votes do not repeat forever.

    Raises:
        ValueError: If the log and the hard state are inconsistent.
    """

    is_single_node = False

    def __init__(
        self,
        node_id: int,
        hard_state: HardState,
        entries: Sequence[Entry],
        applied: int,
        *,
        applied_term: int,
        members: ConfState,
        chance: Callable[[int], int],
        election_ticks: int = 10,
        pre_vote: bool = True,
        earlier: Sequence[Entry] = (),
    ) -> None:
        self.node_id = node_id
        self.holds_forwarded = False
        self._core = Core(
            node_id,
            (members.voters, members.learners),
            _advance_hard_state(hard_state, applied, applied_term),
            (applied, applied_term),
            [entry.row() for entry in entries],
            election_ticks,
            pre_vote,
            [entry.row() for entry in earlier],
        )
        self._waiting = list(entries)  # returned in a Ready, but not committed yet
        self._requests = InFlightProposals()
        self._reads = ReadIndexBatcher(chance(1 << 64))
        self._forwarded = ForwardedProposals()
        self._transfer_ticks = 0  # ticks until Raft abandons the leadership transfer
        self._early_election = EarlyElection()
        self._chance = chance
        self._election_ticks = election_ticks
        self._randomize_timeout()

    @classmethod
    def bootstrap(
        cls,
        node_id: int,
        entries: Sequence[Entry],
        *,
        chance: Callable[[int], int],
        election_ticks: int = 10,
        pre_vote: bool = True,
    ) -> ClusterEngine:
        """Create the Raft engine for a member of a new cluster.

        ``entries`` are the initial log entries from bootstrap_entries(). The engine treats those entries as committed.
        """
        voters = tuple(decode_conf_change(entry.data).node_id for entry in entries)
        engine = cls(
            node_id,
            HardState(),
            (),
            0,
            applied_term=0,
            members=ConfState(voters),
            chance=chance,
            election_ticks=election_ticks,
            pre_vote=pre_vote,
        )
        engine._core.bootstrap([entry.row() for entry in entries])
        return engine

    @classmethod
    def from_single_node(
        cls,
        old_engine: Engine,
        members: ConfState,
        *,
        chance: Callable[[int], int],
        election_ticks: int = 10,
        pre_vote: bool = True,
    ) -> ClusterEngine:
        """Create a multi-node engine that replaces ``old_engine``, this member's single-node engine.

        The caller must first apply all log entries of ``old_engine``. This member remains the leader in the same term,
        and the switch appends no log entry.
        """
        term, last = old_engine.term, old_engine.last_index
        engine = cls(
            old_engine.node_id,
            HardState(term, old_engine.node_id, last),
            (),
            last,
            applied_term=term,
            members=members,
            chance=chance,
            election_ticks=election_ticks,
            pre_vote=pre_vote,
        )
        engine._core.go_on_leading()
        return engine

    # -- status ---------------------------------------------------------------------------------------------------

    @property
    def role(self) -> Role:
        return ROLES[self._core.status()[0]]

    @property
    def term(self) -> int:
        return self._core.status()[1]

    @property
    def leader(self) -> int:
        return self._core.leader()

    @property
    def last_index(self) -> int:
        return self._core.last_index()

    @property
    def commit_index(self) -> int:
        return self._core.status()[4]

    @property
    def applied_index(self) -> int:
        return self._core.status()[5]

    @property
    def may_have_ready(self) -> bool:
        return self._core.may_have_ready() or bool(self._forwarded.messages or self._reads.unsent)

    @property
    def is_replicating(self) -> bool:
        return self._core.is_replicating() or self._requests.awaits_latest

    @property
    def has_forwarded(self) -> bool:
        return bool(self._forwarded.messages)

    def matched(self) -> dict[int, int]:
        return {member: index for member, index, _ in self._core.progress()}

    # -- inputs ---------------------------------------------------------------------------------------------------

    def campaign(self) -> None:
        self._core.campaign()

    def tick(self) -> None:
        """Start an election if the election timeout has passed, and retry unanswered ReadIndex requests."""
        if self.term != self._timeout_term:
            # Each new term restarts the timer. With a fixed long timeout, this member could always come after a member
            # that campaigns in vain.
            self._randomize_timeout()
        if self._core.tick(self._timeout):
            self._randomize_timeout()
            self._early_election = EarlyElection()
        if self._early_election.tick(self.term, self.leader):
            self._core.campaign()
        self._transfer_ticks = max(self._transfer_ticks - 1, 0) if self.leader == self.node_id else 0
        self._requests.tick()
        for context in self._reads.tick():
            self._core.read_index(context)

    def step(self, message: bytes) -> None:
        """Process a raftpb.Message. Malformed, outdated and misaddressed messages are dropped."""
        if message.startswith(PROPOSAL):
            self._forwarded.add(message)
        else:
            self._core.step(message)
            if message.startswith(READ_INDEX):
                self.broadcast_commit()  # the sender cannot serve the read until it knows the commit index

    def _can_propose(self) -> bool:
        """Return whether there is a leader that would accept a proposal now.

        Return False if there is no leader, or if this member is the leader and is transferring its leadership.
        """
        leader = self.leader
        return leader != 0 and not (self._transfer_ticks and leader == self.node_id)

    def _step_forwarded(self) -> None:
        if self._forwarded.messages and self._can_propose():
            for message in self._forwarded.take():
                self._core.step(message)

    def propose(self, batch: Sequence[tuple[bytes, object]]) -> None:
        """Propose the ``(data, request)`` pairs in ``batch`` to the leader.

        When an entry is committed, it appears in ``Ready.committed`` with its ``request`` attached. An entry can also
        be lost on its way to the leader.
        """
        self._step_forwarded()  # so that all proposals are sent in one message
        if batch and self._core.propose([data for data, _ in batch]) is None:
            raise NoLeader
        self._requests.add(batch)

    def propose_conf_change(self, data: bytes, request: object = None) -> None:
        """Propose a membership change. Raises NoLeader if no leader can accept the change.

        If another membership change is in progress, Raft commits an empty entry instead of this change. In that case,
        ``request`` never appears in ``Ready.committed``.
        """
        if self._core.propose_conf_change(data) is None:
            raise NoLeader
        self._requests.add([(data, request)])

    def apply_conf_change(self, change: ConfChange) -> None:
        self._core.apply_conf_change(change.type, change.node_id)

    def read_index(self, context: object) -> None:
        """Request a read index for the linearizable read that ``context`` identifies.

        The request is not sent until the member collects the engine's output by calling ``ready``. All reads that
        arrive between two such calls share one ReadIndex request.
        """
        if not self.leader:
            raise NoLeader
        self._reads.add(context)

    @property
    def last_read_index_id(self) -> int:
        return self._reads.last_read_index_id

    def transfer_leader(self, member: int) -> None:
        if member != self.node_id and self.role is Role.LEADER:
            self._transfer_ticks = self._election_ticks + 1
        self._core.transfer_leader(member)

    def peer_exited(self, member: int) -> None:
        """Record that the process of ``member`` has exited.

        If that member was the leader, schedule an election without waiting for the election timeout (see
        EarlyElection). If no candidate wins, the cluster falls back to a regular election.
        """
        if member != self.leader:
            return
        self._requests.mark_possibly_lost(self.term)
        if (before := self._core.forget_leader(member)) is not None:
            self._early_election.begin(before, len(self._core.progress()) - 1, self.term)

    def reclaim_proposals(self, message: bytes) -> list[tuple[bytes, object]]:
        if not message.startswith(PROPOSAL):
            return []
        found = [entry.Data for entry in raft_pb2.Message.FromString(message).entries if not entry.Type]
        return [(data, request) for data in found if (request := self._requests.reclaim(data)) is not None]

    def broadcast_commit(self) -> None:
        self._core.tell_commit()

    def report_unreachable(self, member: int) -> None:
        self._core.report_unreachable(member)

    def report_snapshot(self, member: int, arrived: bool) -> None:
        self._core.report_snapshot(member, arrived)

    def persisted(self, ready: Ready) -> None:
        self._core.persisted(ready.number)

    def applied(self, index: int) -> None:
        self._core.applied(index)

    def compact(self, index: int) -> None:
        self._core.compact(max(index, 0))

    # -- outputs --------------------------------------------------------------------------------------------------

    def ready(self) -> Ready | None:
        if self._forwarded.messages and not self.holds_forwarded:
            self._step_forwarded()  # immediately before use, so that no other message intervenes
        if self._reads.unsent and (context := self._reads.start_request(self.term)) is not None:
            self._core.read_index(context)
        batch = self._core.ready()
        if batch is None:
            return None
        number, must_sync, hard_state, rows, committed, messages, messages_after_persist, reads, snapshot = batch
        if snapshot is not None:
            self._waiting.clear()
        entries = self._queue_uncommitted(rows) if rows else []
        ready = Ready(number, HardState(*hard_state) if hard_state else None, entries, [], must_sync)
        if committed is not None:
            self._take_committed(ready, committed[1] - committed[0] + 1)
        ready.messages = messages
        for message in messages_after_persist:
            # A forwarded proposal does not depend on the write. After a slow write, its recipient might have exited.
            if message[1].startswith(PROPOSAL):
                ready.messages.append(message)
            # A snapshot is queued here only if the leader has just stepped down. Entries are applied during the write,
            # so the state that would be sent afterward would be ahead of the snapshot's index.
            elif not message[1].startswith(SNAPSHOT):
                ready.messages_after_persist.append(message)
        for context, index in reads:
            ready.reads += [ReadState(asked, index) for asked in self._reads.pop_reads(context)]
        ready.snapshot = snapshot
        return ready

    def _queue_uncommitted(self, rows: list[tuple[int, int, int, bytes]]) -> list[Entry]:
        """Convert newly appended log entries from tuples to Entry objects, queue them, and return them.

        The entries stay in ``self._waiting`` until they are committed. They replace any queued entries at the same or
        later indexes, which can happen after a leader change.
        """
        entries = self._requests.attach(rows)
        waiting = self._waiting
        if waiting:
            del waiting[entries[0].index - waiting[0].index :]
        waiting += entries
        return entries

    def _take_committed(self, ready: Ready, count: int) -> None:
        """Move the ``count`` oldest entries, which are now committed, from ``self._waiting`` to ``ready.committed``."""
        ready.committed = taken = self._waiting[:count]
        del self._waiting[:count]
        for entry in taken:
            if entry.type:
                # If a power loss undid a removal, this member would wait forever for the vote of the removed member.
                ready.must_sync = True
        if self._requests.possibly_lost:
            ready.lost = self._requests.pop_lost(taken[-1].term)

    def _randomize_timeout(self) -> None:
        self._timeout = self._election_ticks + self._chance(self._election_ticks)
        self._timeout_term = self.term


def _advance_hard_state(state: HardState, applied: int, applied_term: int) -> HardState:
    """Return the Raft hard state, updated so that it is not behind the last applied entry.

    The update is needed after a crash, which can leave the stored term and commit index too low.
    """
    # Increasing the term is safe, because this member cannot have voted in a term that it never stored.
    term, vote, commit = with_min_term(state, applied_term)
    return HardState(term, vote, max(commit, applied))
