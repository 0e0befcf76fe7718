"""The simulated peer transport, which connects one member to the other members of its cluster."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from math import inf
from typing import TYPE_CHECKING

from pyetcd.member.applier import CONSISTENT_INDEX
from pyetcd.pb import raft_pb2 as raftpb
from pyetcd.server.peers.raft_log_retention import RaftLogRetention
from pyetcd.server.peers.snapshot_sender import with_member_list
from pyetcd.state.cluster.membership import REMOVED, MemberInfo, member_key
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from tests.simulation.lease_forwarding import leader_requests
from tests.simulation.network import Network

if TYPE_CHECKING:
    from tests.simulation.cluster_node import ClusterNode
    from tests.simulation.node import Node

STALE_ID = 999
RESPONSE_SECONDS = 0.5
SNAPSHOT_REPORT_SECONDS = (0.05, 0.5, 3.0, 6.0)  # until the sender learns that its snapshot has arrived


class SimulatedPeers:
    """Implements pyetcd.member.peer_interface.PeerAccess over the simulated network."""

    def __init__(self, node: ClusterNode, nodes: Mapping[int, Node], network: Network) -> None:
        self.node = node
        self.member = node.member
        self.nodes = nodes
        self.network = network
        self.requests = leader_requests(node, nodes, network)
        self.post_to_leader = self.requests.post
        self.install = node.install
        self._retention = RaftLogRetention(node.tuning.kept_entries, 1, lambda id: nodes[id].is_up)

    def start(self) -> None:
        """Tick Raft, compact the in-memory log, and schedule the next tick."""
        member = self.member
        member.tick()
        if last := self._retention.next_truncation(member.applied_index, member.now(), member.engine.matched):
            member.engine.compact(last)
        self.node.loop.later(self.node.tuning.heartbeat_ms / 1000, self._next_heartbeat)

    def _next_heartbeat(self) -> None:
        """Check the leader between event loop iterations. The first ``start`` can run in the middle of an iteration."""
        self.node.history.check_leadership(self.node)
        self.start()

    def leader_changed(self) -> None:
        self.node.follow_leader()
        self.requests.leader_changed()

    def members_changed(self) -> None:
        self.node.members_changed(self.member.membership)

    def prepare_member_add(self, on_done: Callable[[], object]) -> None:
        """Call ``on_done`` immediately, because this member is already part of a multi-node cluster."""
        on_done()

    def active_for(self, member: int) -> float:
        """Return infinity, so that every member counts as connected."""
        return inf

    # -- Raft ---------------------------------------------------------------------------------------------------------

    def send(self, messages: list[tuple[int, bytes]]) -> None:
        if self.node.raw_contexts is not None:
            self.node.raw_contexts.outgoing(messages)
        for to, message in messages:
            self.node.history.sent(self.node, message)
            if message[1] == raftpb.MsgSnap:
                arrived = self._send(to, *self._snapshot(message))
                self._retention.snapshot_started(to, self.member.now())
                self.node.snapshots_in_flight += 1
                seconds = self.network.random.choice(SNAPSHOT_REPORT_SECONDS) if arrived else RESPONSE_SECONDS
                self.node.loop.later(seconds, partial(self._snapshot_sent, to, arrived))
            else:
                self._send(to, message, None)

    def _snapshot_sent(self, to: int, arrived: bool) -> None:
        self.node.snapshots_in_flight -= 1
        self._retention.snapshot_sent(to, arrived, self.member.now())
        self.member.engine.report_snapshot(to, arrived)

    def _snapshot(self, message: bytes) -> tuple[bytes, MemoryBackend]:
        """Return the message and the database of a snapshot. Half of them have the stale records of etcd 3.5.16."""
        state, membership = self._copy_database(message), self.member.membership
        if self.member.applied_index % 2:
            return message, state
        for id, info in {**membership.members, STALE_ID: MemberInfo(STALE_ID, ())}.items():
            state.put(Bucket.MEMBERS, member_key(id), replace(info, is_learner=True, peer_urls=("stale",)).to_json())
        state.put(Bucket.MEMBERS_REMOVED, member_key(self.node.id), REMOVED)
        state.commit()
        return with_member_list(message, replace(membership, version="3.5.0")), state

    def _copy_database(self, message: bytes) -> MemoryBackend:
        """Return a copy of the node's database, which must be at the index that the snapshot message names."""
        self.node.backend.commit()  # as RocksBackend.snapshot does
        state = self.node.backend.copy()
        index = int.from_bytes(state.get(Bucket.META, CONSISTENT_INDEX) or b"", "big")
        snapshot_index = raftpb.Message.FromString(message).snapshot.metadata.index
        assert index == snapshot_index, f"the snapshot has index {snapshot_index}, but the database has index {index}"
        return state

    def _send(self, to: int, message: bytes, state: MemoryBackend | None) -> bool:
        """Send a message, and return False if the message is dropped. Removed members exchange no messages."""
        if to in self.member.membership.removed or to not in self.nodes:
            return False
        if to in self.network.refusing:
            self.node.loop.soon(self.member.undelivered, message)
            return False
        if self.network.lose_appends and message[1] == raftpb.MsgApp and raftpb.Message.FromString(message).entries:
            return False
        # etcd 3.6 relies on the transport never to duplicate a ReadIndex request, which holds for TCP.
        # Every version relies on the same for a proposal.
        once = message[1] == raftpb.MsgProp or (self.node.has_old_reads and message[1] == raftpb.MsgReadIndex)
        arrive = partial(self._arrive, to, message, state, self.node.loop.now())
        return self.network.send(self.node.id, to, self.node.loop.now(), arrive, once=once)

    def _arrive(self, to: int, message: bytes, state: MemoryBackend | None, sent_at: float) -> None:
        node = self.nodes[to]
        if not node.is_up:
            self.node.loop.soon(self.member.engine.report_unreachable, to)
            self.node.loop.soon(self.member.undelivered, message)
        elif self.node.id not in node.member.membership.removed:
            if message[1] == raftpb.MsgHeartbeatResp:
                node.history.quorums.heard(to, self.node.id, sent_at)
            node.loop.soon(node.receive, message, state)

    def announce_exit(self) -> None:
        """Notify the reachable members that this process has exited.

        Each member first receives the messages in flight, and then finds that its connection is refused.
        """
        when = self.node.loop.now() + self.network.delay
        for id, other in self.nodes.items():
            if id != self.node.id:
                self.network.send(self.node.id, id, when, partial(self._refused, other))

    def _refused(self, other: Node) -> None:
        if other.is_up:
            other.loop.soon(other.member.peer_exited, self.node.id)
