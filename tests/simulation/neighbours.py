"""The other members of a simulated cluster, as one of them sees them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from math import inf
from typing import TYPE_CHECKING

from pyetcd.api.rpc import renewal
from pyetcd.errors import EtcdError, NotPrimaryLessor, Timeout
from pyetcd.member.applier import CONSISTENT_INDEX
from pyetcd.member.peers import Answered, Reply
from pyetcd.pb import raft_pb2 as raftpb
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.memory import MemoryBackend
from tests.simulation.network import Network

if TYPE_CHECKING:
    from tests.simulation.cluster_node import ClusterNode
    from tests.simulation.node import Node

HEARTBEAT = 0.1
SNAPSHOT = 7  # type of a raftpb.Message
KEPT_ENTRIES = 5  # in memory behind the applied index, for members that are a little behind
ANSWER_SECONDS = 0.5


class Neighbours:
    """member.peers.PeerAccess over a network that loses, repeats and delays."""

    def __init__(self, node: ClusterNode, nodes: Mapping[int, Node], network: Network) -> None:
        self.node = node
        self.member = node.member
        self.nodes = nodes
        self.network = network
        self.follow_leader = node.follow_leader
        self.install = node.install

    def start(self) -> None:
        """Let time pass for raft, too."""
        self.member.tick()
        self.member.engine.compact(self.member.applied_index - KEPT_ENTRIES)
        self.node.loop.later(HEARTBEAT, self.start)

    def follow_members(self) -> None:
        self.node.members_changed(self.member.membership)

    def welcome(self, then: Callable[[], object]) -> None:
        """Go on at once: this member has others already."""
        then()

    def active_for(self, member: int) -> float:
        """Return 0: no simulation asks for it."""
        return inf

    # -- raft ---------------------------------------------------------------------------------------------------------

    def send(self, messages: list[tuple[int, bytes]]) -> None:
        for to, message in messages:
            if message[1] == SNAPSHOT:
                arrived = self._send(to, message, self._state_of(message))
                self.node.loop.later(ANSWER_SECONDS, partial(self.member.engine.report_snapshot, to, arrived))
            else:
                self._send(to, message, None)

    def _state_of(self, message: bytes) -> MemoryBackend:
        """Return a node's present state, which must be the one that the message names."""
        state = self.node.backend.copy()
        index = int.from_bytes(state.get(Bucket.META, CONSISTENT_INDEX) or b"", "big")
        assert index == raftpb.Message.FromString(message).snapshot.metadata.index, "a snapshot of another state"
        return state

    def _send(self, to: int, message: bytes, state: MemoryBackend | None) -> bool:
        """Send a message, unless sender or receiver is no member any more."""
        if to in self.member.membership.removed or to not in self.nodes:
            return False
        return self.network.send(self.node.id, to, self.node.loop.now(), partial(self._arrive, to, message, state))

    def _arrive(self, to: int, message: bytes, state: MemoryBackend | None) -> None:
        node = self.nodes[to]
        if not node.is_up:
            self.node.loop.soon(self.member.undelivered, message)
        elif self.node.id not in node.member.membership.removed:
            node.loop.soon(node.receive, message, state)

    def tell_end(self) -> None:
        """Tell the members that reach this machine that the process has ended.

        They read its last words, and are refused.
        """
        moment = self.node.loop.now() + self.network.delay
        for id, other in self.nodes.items():
            if id != self.node.id:
                self.network.send(self.node.id, id, moment, partial(self._refused, other))

    def _refused(self, other: Node) -> None:
        if other.is_up:
            other.loop.soon(other.member.process_ended, self.node.id)

    # -- leases -------------------------------------------------------------------------------------------------------

    def ask_leader(self, path: str, body: bytes, answered: Answered, headers: Mapping[str, str] | None = None) -> None:
        """Ask again and again until there is an answer, as server/peers/calls.py does."""
        assert path == "/leases"
        Renewal(self, body, answered).ask()


class Renewal:
    """One question to the leader about a lease."""

    def __init__(self, neighbours: Neighbours, body: bytes, answered: Answered) -> None:
        self._own = neighbours.node
        self._nodes = neighbours.nodes
        self._network = neighbours.network
        self._body = body
        self._heard: Answered | None = answered
        self._until = self._own.loop.now() + self._own.member.limits.request_timeout

    def ask(self) -> None:
        """Ask until there is an answer or no time left."""
        if self._heard is None:
            return
        if self._own.loop.now() >= self._until:
            self._answer(Timeout())
            return
        if leader := self._own.member.leader:
            self._carry(self._own.id, leader, self._arrive)
        self._own.loop.later(ANSWER_SECONDS, self.ask)

    def _carry(self, sender: int, to: int, arrive: Callable[[Node], object]) -> None:
        node, loop = self._nodes[to], self._nodes[sender].loop
        self._network.send(sender, to, loop.now(), lambda: node.loop.soon(arrive, node))

    def _arrive(self, leader: Node) -> None:
        """Answer as api/http/peer_port.py does; a member that does not lead gives no answer that counts."""
        self._renew(leader, rpc.LeaseKeepAliveRequest.FromString(self._body).ID)

    def _renew(self, leader: Node, id: int) -> None:
        def renewed(ttl: int | EtcdError) -> None:
            if not isinstance(ttl, EtcdError) and ttl != renewal.LATER:
                reply = Reply(200 if ttl else 404, rpc.LeaseKeepAliveResponse(ID=id, TTL=ttl).SerializeToString())
                self._carry(leader.id, self._own.id, lambda own: self._answer(reply))

        with suppress(NotPrimaryLessor):
            member = leader.member
            renewed(renewal.renew_at_once(member, id) or renewal.Renewal(member, id, renewed, None).start())

    def _answer(self, answer: Reply | EtcdError) -> None:
        answered, self._heard = self._heard, None
        if answered is not None:
            answered(answer)
