"""A simulated cluster of Raft engines, with simulated disks and a network that the test controls.

The work of each member is divided into steps. A member can crash between any two steps.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from random import Random
from typing import NamedTuple
from zlib import crc32

from pyetcd.consensus.raft import (
    ConfState,
    Entry,
    EntryType,
    HardState,
    Ready,
    Role,
    bootstrap_entries,
    decode_conf_change,
)
from pyetcd.consensus.raft.conf_change import ConfChange, ConfChangeType, encode_conf_change
from pyetcd.consensus.raft.wal_records import decode_conf_state
from tests.consensus.raft.extension import ClusterEngine, raftpb

ROUNDS = 10_000


class State(NamedTuple):
    """The state machine, which consists of a checksum of the applied entries and the membership."""

    index: int = 0  # type: ignore[assignment]  # shadows tuple.index
    term: int = 0
    checksum: int = 0
    members: ConfState = ConfState()


class Disk:
    """The data that survives a crash."""

    def __init__(self) -> None:
        self.state = State()
        self.hard_state = HardState()
        self.log: list[Entry] = []

    def append(self, entries: list[Entry]) -> None:
        if entries:
            self.log = [entry for entry in self.log if entry.index < entries[0].index] + entries


class Member:
    """One Raft engine. ``write`` and ``apply`` each run one step of its pending work."""

    def __init__(self, id: int, cluster: Cluster, random: Random) -> None:
        self.id = id
        self.cluster = cluster
        self.random = random
        self.disk = Disk()
        self.reads: list[tuple[object, int]] = []
        self.answered: list[object] = []  # the requests whose entries were applied
        self.lost: list[object] = []  # the requests whose entries will never be applied
        self.start()

    def start(self, bootstrap: list[Entry] | None = None) -> None:
        """Start the member from its disk, and discard everything that was in memory."""
        state, self.writes, self.unapplied = self.disk.state, deque[Iterator[None]](), deque[Entry]()
        self.state = state
        if bootstrap:
            self.engine = ClusterEngine.bootstrap(self.id, bootstrap, chance=self.random.randrange)
            return
        behind = [entry for entry in self.disk.log if entry.index > state.index]
        self.engine = ClusterEngine(
            self.id, self.disk.hard_state, behind, state.index,
            applied_term=state.term, members=state.members, chance=self.random.randrange,
        )  # fmt: skip

    # -- steps ----------------------------------------------------------------------------------------------------

    def turn(self) -> bool:
        """Start the next Ready batch. Return False if there is no batch."""
        ready = self.engine.ready()
        if ready is None:
            return False
        self.cluster.watch(self, ready)
        self.send(ready.messages)
        self.writes.append(self._write(ready))
        self.unapplied += ready.committed
        self.reads += ready.reads
        self.lost += ready.lost
        if ready.committed:
            self.engine.broadcast_commit()
        return True

    def write(self) -> None:
        """Run one step of the oldest pending write."""
        if self.writes and next(self.writes[0], self) is self:
            self.writes.popleft()

    def _write(self, ready: Ready) -> Iterator[None]:
        if ready.snapshot is not None:
            self.unapplied.clear()
            self.disk.state = state = received(ready.snapshot)
            self.disk.log = []  # WAL recovery discards the log as soon as the database is replaced
            yield
        self.disk.append(ready.entries)
        yield
        if ready.hard_state is not None:
            self.disk.hard_state = ready.hard_state
            yield
        self.engine.persisted(ready)
        if ready.snapshot is not None:
            self.state = state
            self.engine.applied(state.index)
        self.send(ready.messages_after_persist)

    def apply(self) -> None:
        """Apply one entry to the state machine."""
        if not self.unapplied:
            return
        entry = self.unapplied.popleft()
        assert entry.index == self.state.index + 1
        if entry.type == EntryType.CONF_CHANGE:
            self.engine.apply_conf_change(decode_conf_change(entry.data))
        self.state = behind(self.state, entry)
        if entry.request is not None:
            self.answered.append(entry.request)
        self.engine.applied(entry.index)
        self.cluster.applied(self.state)

    def send(self, messages: list[tuple[int, bytes]]) -> None:
        """Send the messages. A snapshot message includes the current state."""
        for to, data in messages:
            message = raftpb.Message.FromString(data)
            if message.type == raftpb.MsgSnap:
                metadata = message.snapshot.metadata
                assert metadata.index == self.state.index
                assert decode_conf_state(metadata.conf_state.SerializeToString()) == self.state.members
                message.snapshot.data = self.state.checksum.to_bytes(4, "big")
                data = message.SerializeToString()
            self.cluster.sent.append((self.id, to, data))

    def checkpoint(self, keep: int = 3) -> None:
        """Persist the state, and compact the Raft log so that ``keep`` applied entries remain."""
        if self.writes:
            return  # one of the pending writes may be a snapshot
        self.disk.state = self.state
        self.disk.log = [entry for entry in self.disk.log if entry.index > self.state.index - keep]
        self.engine.compact(self.state.index - keep)


def behind(state: State, entry: Entry) -> State:
    """Return the state after ``entry`` has been applied."""
    members = state.members
    if entry.type == EntryType.CONF_CHANGE:
        members = changed(members, decode_conf_change(entry.data))
    return State(entry.index, entry.term, crc32(entry.data, state.checksum), members)


def changed(members: ConfState, change: ConfChange) -> ConfState:
    voters, learners = set(members.voters), set(members.learners)
    if change.type != ConfChangeType.UPDATE_NODE:
        voters.discard(change.node_id)
        learners.discard(change.node_id)
    if change.type == ConfChangeType.ADD_NODE:
        voters.add(change.node_id)
    elif change.type == ConfChangeType.ADD_LEARNER_NODE:
        learners.add(change.node_id)
    return ConfState(tuple(sorted(voters)), tuple(sorted(learners)))


def received(data: bytes) -> State:
    snapshot = raftpb.Snapshot.FromString(data)
    metadata = snapshot.metadata
    members = decode_conf_state(metadata.conf_state.SerializeToString())
    return State(metadata.index, metadata.term, int.from_bytes(snapshot.data, "big"), members)


class Cluster:
    """Members 1 to ``size``, and any members that join later. Raft's invariants are checked at every step."""

    def __init__(self, size: int, seed: int = 0) -> None:
        self.random = Random(seed)
        self.sent: list[tuple[int, int, bytes]] = []  # (sender, receiver, message)
        self.cut_off: set[int] = set()  # the IDs of partitioned members
        self.lost: set[int] = set()  # the message types that the network drops
        self.leaders: dict[int, int] = {}  # by term
        self.written: dict[tuple[int, int], bytes] = {}  # by term and index
        self.states: dict[int, State] = {}  # by index
        self.members: dict[int, Member] = {}
        first = bootstrap_entries((id, b"") for id in range(1, size + 1))
        for id in range(1, size + 1):
            self.join(id).start(first)

    def join(self, id: int) -> Member:
        self.members[id] = Member(id, self, self.random)
        return self.members[id]

    # -- invariants -----------------------------------------------------------------------------------------------

    def watch(self, member: Member, ready: Ready) -> None:
        """Check that each term has at most one leader, and that each term and index identify one entry."""
        engine = member.engine
        if engine.role is Role.LEADER:
            assert self.leaders.setdefault(engine.term, member.id) == member.id
        for entry in ready.entries:
            assert self.written.setdefault((entry.term, entry.index), entry.data) == entry.data

    def applied(self, state: State) -> None:
        """Check that the same entries always produce the same state on every member."""
        assert self.states.setdefault(state.index, state) == state

    # -- network --------------------------------------------------------------------------------------------------

    def deliver(self, at: int = 0) -> None:
        sender, to, data = self.sent.pop(at)
        arrives = to in self.members and not {sender, to} & self.cut_off and data[1] not in self.lost
        if arrives:
            self.members[to].engine.step(data)
        if data.startswith(b"\x08\x07"):
            self.members[sender].engine.report_snapshot(to, arrives)

    # -- operations that run to completion ------------------------------------------------------------------------

    def settle(self) -> None:
        """Run until no member has pending work and no message is in flight."""
        members = self.members.values()
        for _ in range(ROUNDS):
            if not self.sent and not any(member.turn() or member.writes or member.unapplied for member in members):
                return
            for member in members:
                while member.writes:
                    member.write()
                while member.unapplied:
                    member.apply()
            for _ in range(len(self.sent)):
                self.deliver()
        raise AssertionError(f"the cluster did not become idle. Messages in flight: {self.sent}")

    def tick(self, count: int) -> None:
        for _ in range(count):
            for member in self.members.values():
                member.engine.tick()
            self.settle()

    def elect(self, id: int) -> Member:
        """Make member ``id`` the leader. The current leader, if there is one, transfers leadership."""
        self.settle()
        leader = self.members[id].engine.leader
        if leader:
            self.members[leader].engine.transfer_leader(id)
        else:
            self.members[id].engine.campaign()
        self.settle()
        assert self.members[id].engine.role is Role.LEADER
        return self.members[id]

    def change(self, at: int, kind: ConfChangeType, node_id: int) -> None:
        """Propose a membership change on member ``at``, and wait until all members have applied the change."""
        self.members[at].engine.propose_conf_change(encode_conf_change(ConfChange(kind, node_id, b"{}", 7)), "change")
        self.settle()
