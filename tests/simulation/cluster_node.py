"""A member of a simulated cluster.  Elections, leadership and snapshot installation are the server's own code."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from random import Random
from typing import Any

from pyetcd.base.log_interface import NO_LOG
from pyetcd.consensus.rafthttp.out_of_order_appends import AppendReorderBuffer
from pyetcd.member.single_node_peer_stub import SingleNodePeers
from pyetcd.pb import raft_pb2 as raftpb
from pyetcd.server.peers.raft_engine_selection import multi_node_engine
from pyetcd.server.peers.snapshot_installer import SnapshotInstaller
from pyetcd.state.cluster.membership import Membership
from pyetcd.state.mvcc.index import Index
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from pyetcd.state.mvcc.rebuild_index import load
from pyetcd.storage.snap_files import write_snap
from pyetcd.storage.wal_reader import SnapshotRecord
from pyetcd.storage.worker_thread import DoneCallback
from tests.simulation.network import Network
from tests.simulation.node import Node
from tests.simulation.other_members import SimulatedPeers
from tests.simulation.read_contexts import RawReadContexts


class ClusterNode(Node):
    """One member of a multi-node cluster.

    nodes            all members of the cluster, by ID
    founders         the IDs of the initial members, or an empty list if this member joins a running cluster
    members_changed  called with the membership after each membership change that this node applies
    """

    has_old_reads = False
    """Whether this member, as a leader, treats read contexts and batches of lease requests as etcd 3.6 does."""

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
        self.received: dict[int, MemoryBackend] = {}  # the databases of received snapshots, by index
        self.raw_contexts: RawReadContexts | None = None

    def chance(self, limit: int) -> int:
        return self.network.random.randrange(limit)

    def lose_unsynced(self, random: Random | None) -> None:
        self.activate_snapshot()
        super().lose_unsynced(random)

    def start_member(self) -> None:
        if self.member.engine.is_single_node:
            self.member.start(SingleNodePeers(self._become_multi_node))
        else:
            peers = self._connect_peers()
            self.member.start(peers)
            peers.start()

    def _become_multi_node(self, then: Callable[[], object]) -> None:
        """Switch from the single-node engine to the Raft extension before a second member is added."""
        member = self.member

        def switched() -> None:
            member.membership.single_voter_only = False
            member.peers = peers = self._connect_peers()
            peers.start()
            then()

        member.switch_engine(multi_node_engine(self.config, member.membership, self.chance), switched)

    def _connect_peers(self) -> SimulatedPeers:
        member = self.member
        self._append_reorder = AppendReorderBuffer(lambda: member.engine.last_index, member.receive, member.later)
        self.raw_contexts = RawReadContexts() if self.has_old_reads else None
        peers = SimulatedPeers(self, self.others, self.network)
        self.exit_callbacks.append(peers.announce_exit)
        self.close = peers.requests.close
        self.exit_callbacks.append(self.close)
        return peers

    def follow_leader(self) -> None:
        self.leadership_transfer.leader_changed()
        if self.member.is_leader:
            self.history.record_leader(self)
            self.network.elected(self.id)

    def receive(self, message: bytes, state: MemoryBackend | None) -> None:
        """Handle a serialized raftpb.Message. ``state`` is the database if the message is a snapshot."""
        if state is not None:
            self.received[raftpb.Message.FromString(message).snapshot.metadata.index] = state
        if delivered := self.raw_contexts.incoming(message) if self.raw_contexts else message:
            self._append_reorder.receive(delivered)

    def install(self, snapshot: bytes, done: DoneCallback) -> None:
        def installed(error: BaseException | None) -> None:
            if error is None:
                self.history.restored(self, raftpb.Snapshot.FromString(snapshot).metadata.index)
                self.history.audit(self)
            self.is_installing, self.pending_change = False, 0
            done(error)

        self.is_installing = True
        parts = self.member, self.compactor, self.compactor, self.wal, self.checkpoints, self.background
        SnapshotInstaller(*parts, NO_LOG, partial(StateInMemory, self)).install(snapshot, installed)

    def activate_snapshot(self) -> None:
        if self.accepted is not None:
            self.backend.replace_contents(self.accepted)
            self.accepted = None


class StateInMemory:
    """Implements pyetcd.server.peers.snapshot_installer.SnapshotStorage for a simulated node."""

    def __init__(self, node: ClusterNode, record: SnapshotRecord) -> None:
        self._node = node
        self._record = record
        self._backend = node.received[record.index].copy()
        self.activate = node.activate_snapshot

    def read(self) -> tuple[Index, int | None]:
        index = Index(self._backend, self._node.store.values.for_snapshot())
        return index, load(index)

    def save(self) -> None:
        write_snap(str(self._node.snap), self._record, self._node.disk)

    def accept(self) -> None:
        """A crash can come before or after the state is replaced, as with the renames of the real directories."""
        node = self._node
        node.disk.sync_directory(str(node.snap))
        node.accepted = self._backend
        node.history.installed(node, self._record.index)
        node.disk.sync_directory(str(node.snap))
