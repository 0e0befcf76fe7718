"""A member that runs etcd's Raft library in a simulated cluster of pyetcd members."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from tests.consensus.raft.cluster import Cluster, Member, State, behind, received
from tests.consensus.raft.etcd_raft import Library
from tests.consensus.raft.extension import raftpb, snapshot


class EtcdRaftMember(Member):
    """A member that is also its own engine. The member completes all work immediately and never crashes."""

    engine: Any

    def __init__(self, id: int, cluster: Cluster, library: Library) -> None:
        self.id = id
        self.cluster = cluster
        self.library = library
        self.state = State()
        self.compacted = 0
        self.answered = []
        self.writes = self.unapplied = ()  # type: ignore[assignment]
        self.engine = self
        self._call("bootstrap", voters=list(cluster.members))

    def _call(self, name: str, data: bytes = b"", number: int = 0, voters: Sequence[int] = ()) -> None:
        outcome = self.library.call(self.id, name, data, number, voters)
        if outcome.snapshot:
            self.state = received(outcome.snapshot)
            self.compacted = self.state.index
        for entry in outcome.committed:
            self.state = behind(self.state, entry)
            self.cluster.applied(self.state)
        if outcome.leads:
            assert self.cluster.leaders.setdefault(outcome.hard_state[0], self.id) == self.id
        for data in outcome.messages:
            message = raftpb.Message.FromString(data)
            if message.type == raftpb.MsgSnap:  # as in etcd, send the current state instead of the library's snapshot
                message.snapshot.CopyFrom(self._snapshot())
                data = message.SerializeToString()
            self.cluster.sent.append((self.id, message.to, data))

    def _snapshot(self) -> raftpb.Snapshot:
        index, term, checksum, members = self.state
        taken = snapshot(term, index, members.voters, learners=members.learners)
        taken.data = checksum.to_bytes(4, "big")
        return taken

    def tick(self) -> None:
        self._call("tick")

    def step(self, message: bytes) -> None:
        self._call("step", message)

    def propose(self, batch: Sequence[tuple[bytes, object]]) -> None:
        for data, _ in batch:
            self._call("propose", data)

    def propose_conf_change(self, data: bytes, request: object = None) -> None:
        self._call("propose_conf_change", data)

    def transfer_leader(self, member: int) -> None:
        self._call("transfer_leader", number=member)

    def peer_exited(self, member: int) -> None:
        """Do nothing, because etcd's library waits for the election timeout."""

    def report_unreachable(self, member: int) -> None:
        self._call("report_unreachable", number=member)

    def report_snapshot(self, member: int, arrived: bool) -> None:
        self._call("snapshot_arrived" if arrived else "snapshot_lost", number=member)

    def turn(self) -> bool:
        return False

    def write(self) -> None: ...
    def apply(self) -> None: ...
    def start(self, bootstrap: object = None) -> None: ...

    def checkpoint(self, keep: int = 0) -> None:
        if self.state.index > self.compacted:
            self.compacted = self.state.index
            self._call("compact", self.state.checksum.to_bytes(4, "big"), self.state.index)
