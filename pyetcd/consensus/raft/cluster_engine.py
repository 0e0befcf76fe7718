"""ClusterEngine: the raft of a member among others, official ones too.

The compiled core agrees with the other members (pyetcd.consensus.raft.raftcore; ImportError where it was not built).
Here its numbers become the values of :mod:`pyetcd.consensus.raft.ready`, and what gets lost on the way to a leader is
kept track of.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from pyetcd.consensus.raft.conf_change import ConfChange, decode_conf_change
from pyetcd.consensus.raft.early_election import EarlyElection
from pyetcd.consensus.raft.engine import Engine, Role
from pyetcd.consensus.raft.extension import check_extension
from pyetcd.consensus.raft.raftcore import Core
from pyetcd.consensus.raft.ready import ReadState, Ready
from pyetcd.consensus.raft.records import ConfState, Entry, HardState, raise_term
from pyetcd.consensus.raft.under_way import ProposalsPassedOn, Requests, SharedReads
from pyetcd.errors import NoLeader
from pyetcd.pb import raft_pb2

check_extension()

PROPOSAL: Final = b"\x08\x02"  # how such a raftpb.Message begins
QUESTION: Final = b"\x08\x0f"  # and one that asks up to where a read must wait
SNAPSHOT: Final = b"\x08\x07"  # and one that announces a snapshot
ROLES: Final = (Role.FOLLOWER, Role.CANDIDATE, Role.LEADER)


class ClusterEngine:
    """Engine of member ``node_id``.

    ``entries`` is the log after ``applied``, the index of the last entry in the state; ``applied_term`` is its term,
    and ``members`` are those of the state.  On a first start use :meth:`bootstrap` instead; a member that joins a
    cluster starts with nothing.  ``chance(n)`` gives a number below n: without it members that stand for election
    together would do so for ever.  ValueError when log and state do not fit together.
    """

    is_alone = False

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
    ) -> None:
        self.node_id = node_id
        self._core = Core(
            node_id,
            (members.voters, members.learners),
            _at_least(hard_state, applied, applied_term),
            (applied, applied_term),
            [entry.row() for entry in entries],
            election_ticks,
            pre_vote,
        )
        self._waiting = list(entries)  # handed out, not committed yet
        self._requests = Requests()
        self._reads = SharedReads(chance(1 << 64))
        self._passed_on = ProposalsPassedOn()
        self._transfer_ticks = 0  # until raft gives up handing leadership over
        self._early_election = EarlyElection()
        self._chance = chance
        self._election_ticks = election_ticks
        self._draw_timeout()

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
        """Return the engine for a new cluster, in which ``entries`` (see bootstrap_entries) count as committed."""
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
    def succeed(
        cls,
        alone: Engine,
        members: ConfState,
        *,
        chance: Callable[[int], int],
        election_ticks: int = 10,
        pre_vote: bool = True,
    ) -> ClusterEngine:
        """Goes on where ``alone`` is, which leads its only voter: same term, no entry.  All it had must be applied."""
        term, last = alone.term, alone.last_index
        engine = cls(
            alone.node_id,
            HardState(term, alone.node_id, last),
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

    # -- how things stand -----------------------------------------------------------------------------------------

    @property
    def role(self) -> Role:
        return ROLES[self._core.status()[0]]

    @property
    def term(self) -> int:
        return self._core.status()[1]

    @property
    def leader(self) -> int:
        return self._core.status()[2]

    @property
    def last_index(self) -> int:
        return self._core.status()[3]

    @property
    def commit_index(self) -> int:
        return self._core.status()[4]

    @property
    def applied_index(self) -> int:
        return self._core.status()[5]

    def matched(self) -> dict[int, int]:
        return {member: index for member, index, _ in self._core.progress()}

    # -- what happens ---------------------------------------------------------------------------------------------

    def campaign(self) -> None:
        self._core.campaign()

    def tick(self) -> None:
        """Stands for election when the leader was silent for too long; asks for lost answers again."""
        if self._core.tick(self._timeout):
            self._draw_timeout()
            self._early_election = EarlyElection()
        if self._early_election.tick(self.term, self.leader):
            self._core.campaign()
        self._transfer_ticks = max(self._transfer_ticks - 1, 0) if self.leader == self.node_id else 0
        self._requests.tick()
        for context in self._reads.tick():
            self._core.read_index(context)

    def step(self, message: bytes) -> None:
        """Take a raftpb.Message; one that is malformed, late, or not for this member is dropped."""
        if message.startswith(PROPOSAL):
            self._passed_on.add(message)
        else:
            self._core.step(message)
            if message.startswith(QUESTION):
                self.tell_commit()  # the member waits until it has heard of all that the answer counts

    def _has_taker(self) -> bool:
        """Tell whether a proposal would get into a log now, here or where the leader is."""
        leader = self.leader
        return leader != 0 and not (self._transfer_ticks and leader == self.node_id)

    def _step_passed_on(self) -> None:
        if self._passed_on and self._has_taker():
            for message in self._passed_on.take():
                self._core.step(message)

    def propose(self, batch: Sequence[tuple[bytes, object]]) -> None:
        """Propose entries, through the leader; each that is not lost comes back in ``committed`` with its request."""
        self._step_passed_on()  # so that all go out in one message
        if batch and self._core.propose([data for data, _ in batch]) is None:
            raise NoLeader
        self._requests.add(batch)

    def propose_conf_change(self, data: bytes, request: object = None) -> None:
        """Propose a membership change; while another is under way an empty entry takes its place, without a request."""
        if self._core.propose_conf_change(data) is None:
            raise NoLeader
        self._requests.add([(data, request)])

    def apply_conf_change(self, change: ConfChange) -> None:
        self._core.apply_conf_change(change.type, change.node_id)

    def read_index(self, context: object) -> None:
        """Ask the other members for a read; all reads between two batches share one question."""
        if not self.leader:
            raise NoLeader
        self._reads.add(context)

    @property
    def last_question(self) -> int:
        return self._reads.last_question

    def transfer_leader(self, member: int) -> None:
        if member != self.node_id and self.role is Role.LEADER:
            self._transfer_ticks = self._election_ticks + 1
        self._core.transfer_leader(member)

    def process_ended(self, member: int) -> None:
        """Have another leader elected at once if that member led, without an election timeout of silence.

        The voters stand one after another, so that they do not take each other's votes.  Those that have not heard of
        it refuse theirs, official members too: then all goes on as if nothing had been said.
        """
        if member != self.leader:
            return
        self._requests.doubt(self.term)
        if (before := self._core.forget_leader(member)) is not None:
            self._early_election.begin(before, len(self._core.progress()) - 1, self.term)

    def take_back(self, message: bytes) -> list[tuple[bytes, object]]:
        if not message.startswith(PROPOSAL):
            return []
        found = [entry.Data for entry in raft_pb2.Message.FromString(message).entries if not entry.Type]
        return [(data, request) for data in found if (request := self._requests.take_back(data)) is not None]

    def tell_commit(self) -> None:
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

    # -- what is to be done ---------------------------------------------------------------------------------------

    def ready(self) -> Ready | None:
        self._step_passed_on()  # right before they are used: no other message comes between
        if self._reads and (context := self._reads.ask(self.term)) is not None:
            self._core.read_index(context)
        batch = self._core.ready()
        if batch is None:
            return None
        number, must_sync, hard_state, rows, committed, messages, messages_after_persist, reads, snapshot = batch
        if snapshot is not None:
            self._waiting.clear()
        entries = [Entry(term, at, kind, data, self._requests.take(data)) for term, at, kind, data in rows]
        self._wait_for(entries)
        handed_out = self._take(committed)
        # A member that forgets a removal in a power cut would wait for ever for the vote of the one that is gone.
        must_sync = must_sync or any(entry.type for entry in handed_out)
        ready = Ready(number, HardState(*hard_state) if hard_state else None, entries, handed_out, must_sync)
        ready.messages = messages
        if messages_after_persist:
            # A snapshot is among these only if the leader has just stepped down.  Entries are applied during the write,
            # so the state that would be sent afterward would be ahead of the snapshot's index.
            ready.messages_after_persist = [each for each in messages_after_persist if not each[1].startswith(SNAPSHOT)]
        ready.reads = [ReadState(asked, index) for context, index in reads for asked in self._reads.answered(context)]
        ready.snapshot = snapshot
        if ready.committed:
            ready.lost = self._requests.lost(ready.committed[-1].term)
        return ready

    def _wait_for(self, entries: list[Entry]) -> None:
        """Keep entries until they are committed; those of another leader replace the ones before."""
        waiting = self._waiting
        if entries and waiting:
            del waiting[entries[0].index - waiting[0].index :]
        waiting += entries

    def _take(self, committed: tuple[int, int] | None) -> list[Entry]:
        if committed is None:
            return []
        count = committed[1] - committed[0] + 1
        taken = self._waiting[:count]
        del self._waiting[:count]
        return taken

    def _draw_timeout(self) -> None:
        self._timeout = self._election_ticks + self._chance(self._election_ticks)


def _at_least(state: HardState, applied: int, applied_term: int) -> HardState:
    """Raise a hard state that a crash has left behind the applied state; no vote was given since."""
    term, vote, commit = raise_term(state, applied_term)
    return HardState(term, vote, max(commit, applied))
