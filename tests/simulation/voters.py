"""A simulation of bare Raft cores on an unreliable network, checked against Raft's safety properties."""

from __future__ import annotations

from functools import partial
from itertools import count
from pathlib import Path

from pyetcd.consensus.raft import Entry
from pyetcd.pb import raft_pb2 as raftpb
from tests.datadriven import Command
from tests.simulation.durability import Votes
from tests.simulation.network import STEPS, Network
from tests.simulation.raft_rules import RaftRules
from tests.simulation.voter import Voter
from tests.simulation.world import World

LEADER = 2
QUIET_SECONDS = 5.0  # enough to elect a leader and for all members to catch up


class Voters(World):
    """A cluster of ``size`` Raft cores.

    Each term must have at most one leader, the logs must match, and committed entries must never change.
    """

    def __init__(self, directory: Path, size: int, seed: int = 0) -> None:
        super().__init__(directory, seed)
        self.network = Network(self.clock, self.random, range(1, size + 1))
        self.rules = RaftRules(self.report)
        self.committed: dict[int, tuple[Entry, int]] = {}  # each entry and the checksum after that entry, by index
        self.votes: dict[str, Votes] = {}
        self.numbers = count(1)
        self.voters: dict[str, Voter] = {}
        for id in range(1, size + 1):
            voter = Voter(id, size, self.clock, directory / str(id), self.random, self, self._send)
            self.voters[voter.name] = voter
            self.set_latency(voter)
            self.start(voter)
        self.run(QUIET_SECONDS)

    @property
    def nodes(self) -> dict[str, Voter]:
        return self.voters

    # -- Observer ---------------------------------------------------------------------------------------------------

    def wrote(self, entries: list[Entry]) -> None:
        self.rules.wrote(entries)

    def applied(self, voter: Voter, entry: Entry, checksum: int) -> None:
        if self.committed.setdefault(entry.index, (entry, checksum)) != (entry, checksum):
            self.report(f"member {voter.name} diverged from the other members at index {entry.index}")

    def recovered(self, voter: Voter) -> None:
        self.votes.setdefault(voter.name, Votes(voter.name, self.report)).recovered(voter.hard_state)

    def acted(self, voter: Voter) -> None:
        role, term, *_ = voter.core.status()
        if role == LEADER:
            self.rules.record_leader(voter.name, term)

    # -- network ----------------------------------------------------------------------------------------------------

    def _send(self, voter: Voter, to: int, message: bytes) -> None:
        """Send a message. A snapshot includes the sender's state, and the sender is notified of the delivery result."""
        self.votes[voter.name].sent(message)
        decoded = raftpb.Message.FromString(message)
        is_snapshot = decoded.type == raftpb.MsgSnap
        if is_snapshot:
            assert decoded.snapshot.metadata.index == voter.state.index
            decoded.snapshot.data = voter.state.checksum.to_bytes(4, "big")
            message = decoded.SerializeToString()
        sent = self.network.send(voter.id, to, voter.loop.now(), partial(self._arrive, to, message))
        if is_snapshot:
            voter.loop.later(0.5, partial(voter.core.report_snapshot, to, sent))

    def _arrive(self, to: int, message: bytes) -> None:
        voter = self.voters[str(to)]
        if voter.is_up:
            voter.loop.soon(voter.receive, message)

    # -- steps ------------------------------------------------------------------------------------------------------

    def take(self, step: Command) -> None:
        """Run a network step, or send proposals to the named member, which need not be the leader."""
        if step.name in STEPS:
            STEPS[step.name](self.network, step)
            return
        assert step.name == "propose"
        voter = self.voters[step.options["on"]]
        for _ in range(int(step.options.get("count", 1))):
            data = b"%d" % next(self.numbers)
            if voter.is_up:
                voter.loop.soon(voter.propose, data.ljust(int(step.options.get("size", 0)), b"."))

    def finish(self) -> None:
        """End all faults, and check that the members converge on one state and commit new entries."""
        self.network.heal()
        self.restart_all()
        self.run(QUIET_SECONDS)
        before = max(self.committed)
        for voter in self.voters.values():
            voter.loop.soon(voter.propose, b"the last")
        self.run(QUIET_SECONDS)
        states = {voter.state[:3] for voter in self.voters.values()}
        if len(states) > 1 or max(self.committed) == before:
            self.report(
                f"the members did not converge on an index above {before}: their (index, term, checksum) are {states}"
            )
        self.check()
