"""One member among others: the same node with the engine of a cluster, and its neighbours."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any

from pyetcd.consensus.raft import ConfState, Engine, HardState
from pyetcd.consensus.raft.cluster_engine import ClusterEngine
from pyetcd.consensus.raft.records import decode_conf_state
from pyetcd.consensus.rafthttp.early_appends import EarlyAppends
from pyetcd.member.applier import TERM
from pyetcd.member.lone_member import LoneMember
from pyetcd.pb import raft_pb2 as raftpb
from pyetcd.server.bootstrap import attachments
from pyetcd.server.peers.engines import has_others
from pyetcd.server.peers.received_state import replace_state
from pyetcd.state.cluster.membership import Membership
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.index import Index
from pyetcd.state.mvcc.memory import MemoryBackend
from pyetcd.state.mvcc.rebuild import load
from pyetcd.storage.snap import write_snap
from pyetcd.storage.wal_reader import SnapshotRecord, WalContents
from tests.simulation.machine import load_machine
from tests.simulation.neighbours import Neighbours
from tests.simulation.network import Network
from tests.simulation.node import Node, first_entries

Done = Callable[[BaseException | None], object]


class ClusterNode(Node):
    """Member ``id`` of ``nodes``.

    founders         ids of those that began the cluster; without them it joins one that runs
    members_changed  called with the membership after every change that this node applies
    """

    def __init__(
        self,
        nodes: Mapping[int, Node],
        network: Network,
        founders: list[int],
        members_changed: Callable[[Membership], object],
        *arguments: Any,
    ) -> None:
        super().__init__(*arguments)
        self.others = nodes
        self.network = network
        self.founders = founders
        self.members_changed = members_changed
        self._received: dict[int, MemoryBackend] = {}  # states by index

    # -- as server/peers/engines.py has it -----------------------------------------------------------------------------

    def first_engine(self) -> Engine:
        if self.founders == [self.id]:
            return super().first_engine()
        if self.founders:
            return ClusterEngine.bootstrap(self.id, first_entries(self.founders), chance=self._chance)
        nobody = ConfState()
        return ClusterEngine(self.id, HardState(), (), 0, applied_term=0, members=nobody, chance=self._chance)

    def next_engine(self, contents: WalContents, applied: int) -> Engine:
        members = load_machine(self.backend).membership.conf_state() if applied else ConfState()
        if not has_others(self.id, (*members.voters, *members.learners), contents.entries):
            return super().next_engine(contents, applied)
        return ClusterEngine(
            self.id,
            contents.hard_state,
            contents.entries,
            applied,
            applied_term=int.from_bytes(self.backend.get(Bucket.META, TERM) or b"", "big"),
            members=members,
            chance=self._chance,
        )

    def _chance(self, below: int) -> int:
        return self.network.random.randrange(below)

    # -- as server/server.py has it -----------------------------------------------------------------------------------

    def start_member(self) -> None:
        if self.member.engine.is_alone:
            self.member.start(LoneMember(self._grow))
        else:
            neighbours = self._meet_others()
            self.member.start(neighbours)
            neighbours.start()

    def _grow(self, then: Callable[[], object]) -> None:
        """Get ready for another member, which is to be added."""
        member = self.member

        def grown() -> None:
            member.membership.alone = False
            member.peers = neighbours = self._meet_others()
            neighbours.start()
            then()

        members = member.membership.conf_state()
        member.go_on_with(lambda alone: ClusterEngine.succeed(alone, members, chance=self._chance), grown)

    def _meet_others(self) -> Neighbours:
        member = self.member
        self._early = EarlyAppends(lambda: member.engine.last_index, member.receive, member.later)
        neighbours = Neighbours(self, self.others, self.network)
        self.when_gone.append(neighbours.tell_end)
        return neighbours

    def follow_leader(self) -> None:
        if self.member.is_leader:
            self.witness.leads(self)

    # -- as server/peers/received_state.py has it ----------------------------------------------------------------------

    def receive(self, message: bytes, state: MemoryBackend | None) -> None:
        """Take a raftpb.Message, and the state that comes with a snapshot."""
        if state is not None:
            self._received[raftpb.Message.FromString(message).snapshot.metadata.index] = state
        self._early.take(message)

    def install(self, snapshot: bytes, done: Done) -> None:
        """Put the state in the place of the node's own, while everything goes on."""
        metadata = raftpb.Snapshot.FromString(snapshot).metadata
        members = decode_conf_state(metadata.conf_state.SerializeToString())
        record = SnapshotRecord(metadata.index, metadata.term, members)
        state = self._received.pop(record.index).copy()
        self.background.submit(
            lambda: write_snap(str(self.snap), record, self.disk), partial(self._note, record, state, done)
        )

    def _note(self, record: SnapshotRecord, state: MemoryBackend, done: Done, error: BaseException | None) -> None:
        if error is not None:
            done(error)
        else:
            self.wal.save_snapshot(record, None, partial(self._replace, record, state, done))

    def _replace(self, record: SnapshotRecord, state: MemoryBackend, done: Done, error: BaseException | None) -> None:
        if error is None:
            self.backend.take_over(state)
            index = Index(self.backend)
            unfinished = load(index)
            replace_state(self.member, self.compactor, self.compactor, index, unfinished, attachments(index))
            self.checkpoints.restart(record.index)
            self.witness.restored(self, record.index)
        done(error)
