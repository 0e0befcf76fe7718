"""A world of raft cores over a bad network, held against raft's promises."""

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
QUIET_SECONDS = 5.0  # until there is a leader and the last member has caught up


class Voters(World):
    """A world of ``size`` cores, and the promises: one leader a term, logs that match, committed entries that stay."""

    def __init__(self, folder: Path, size: int, seed: int = 0) -> None:
        super().__init__(folder, seed)
        self.network = Network(self.clock, self.random, range(1, size + 1))
        self.rules = RaftRules(self.complain)
        self.committed: dict[int, tuple[Entry, int]] = {}  # with the checksum behind it, by index
        self.votes: dict[str, Votes] = {}
        self.numbers = count(1)
        self.voters: dict[str, Voter] = {}
        for id in range(1, size + 1):
            voter = Voter(id, size, self.clock, folder / str(id), self.random, self, self._send)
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
            self.complain(f"{voter.name} applied another entry {entry.index} than others")

    def recovered(self, voter: Voter) -> None:
        self.votes.setdefault(voter.name, Votes(voter.name, self.complain)).recovered(voter.hard_state)

    def acted(self, voter: Voter) -> None:
        role, term, *_ = voter.core.status()
        if role == LEADER:
            self.rules.leads(voter.name, term)

    # -- network ----------------------------------------------------------------------------------------------------

    def _send(self, voter: Voter, to: int, message: bytes) -> None:
        """Send a message; a snapshot takes the sender's state with it, and its sender hears whether it has arrived."""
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
        """Take a step of the network, or proposals to the named member, which may lead or not."""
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
        """Mend the network: then all come to the same state, and the cluster goes on."""
        self.network.mend()
        self.begin_anew()
        self.run(QUIET_SECONDS)
        before = max(self.committed)
        for voter in self.voters.values():
            voter.loop.soon(voter.propose, b"the last")
        self.run(QUIET_SECONDS)
        states = {voter.state[:3] for voter in self.voters.values()}
        if len(states) > 1 or max(self.committed) == before:
            self.complain(f"at the end the members are at {states}, entry {before} was committed before")
        self.check()
