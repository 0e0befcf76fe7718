"""Log lines about elections, with the text that etcd's Raft library uses (docs/protocol/logs-and-metrics.md)."""

from __future__ import annotations

from pyetcd.base.log_interface import LineLog
from pyetcd.consensus.raft.engine import Engine, Role


class ElectionLog:
    """Logs each change of a member's Raft role, term or leader.

    The attributes ``term`` and ``leader`` hold the values from the last call to ``observe``.
    """

    def __init__(self, log: LineLog, member_id: int, term: int) -> None:
        self.term = term
        self.leader = 0
        self._role: Role | None = None
        self._log = log
        self._id = f"{member_id:x}"

    def observe(self, engine: Engine) -> None:
        """Log any change in this member's Raft role, term or leader since the last call."""
        role, term, leader = engine.role, engine.term, engine.leader
        if role is Role.CANDIDATE and self._role is not Role.CANDIDATE:
            self._log.info(f"{self._id} is starting a new election at term {self.term}")
        # The only other leader that steps down within its term is a leader that was removed from the cluster.
        if self._role is Role.LEADER and not leader and term == self.term and engine.node_id in engine.matched():
            self._log.warn(f"{self._id} stepped down to follower since quorum is not active")
        if role is not self._role or term != self.term:
            # A candidate raises its term only after it has won the pre-vote.
            name = "pre-candidate" if role is Role.CANDIDATE and term == self.term else role.value
            self._log.info(f"{self._id} became {name} at term {term}")
        if leader != self.leader:
            self._log.info(f"raft.node: {self._id} {_leader_change(self.leader, leader)} at term {term}")
        self._role, self.term, self.leader = role, term, leader


def _leader_change(old: int, new: int) -> str:
    if not old:
        return f"elected leader {new:x}"
    if not new:
        return f"lost leader {old:x}"
    return f"changed leader from {old:x} to {new:x}"
