"""The Raft extension and etcd's Raft library produce the same messages, membership and hard states.

Each member runs in both implementations, and both copies receive the same input.
"""

from __future__ import annotations

from collections import deque

import pytest

from pyetcd.consensus.raft import ConfState, bootstrap_entries, decode_conf_change
from pyetcd.consensus.raft.conf_change import ConfChange, ConfChangeType, encode_conf_change
from tests.consensus.raft.etcd_raft import Library, Outcome, library
from tests.consensus.raft.extension import Core, raftpb

pytestmark = pytest.mark.all

__all__ = ["library"]  # re-exports the fixture

ELECTED = (raftpb.MsgVote, raftpb.MsgPreVote)
NEVER = 1 << 30
CONTEXT_IS_ITS_OWN = (raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp)


class Twin:
    """Runs member ``id`` in both Raft implementations."""

    def __init__(self, id: int, voters: tuple[int, ...], library: Library) -> None:
        self.id = id
        self.library = library
        self.hard_state = (0, 0, 0)
        self.members = ConfState(voters)
        self.core = Core(id, (voters, ()), (0, 0, 0), (0, 0), [], 10)
        self.core.bootstrap([entry.row() for entry in bootstrap_entries((voter, b"") for voter in voters)])
        self.log: dict[int, bytes] = {}
        self.acknowledged = 0
        self.compare(library.call(id, "bootstrap", voters=voters))

    def call(self, name: str, data: bytes = b"", number: int = 0, theirs: bytes = b"") -> list[tuple[bytes, bytes]]:
        """Call both implementations and compare the results.

        ``theirs`` is etcd's version of the message in ``data``.
        """
        official = self.library.call(self.id, name, theirs or data, number)
        if name == "tick":  # etcd's library chooses its own random election timeout
            self.core.tick(1 if any(message[1] in ELECTED for message in official.messages) else NEVER)
        elif name == "campaign":
            self.core.campaign()
        elif name == "propose":
            self.core.propose([data])
        else:
            getattr(self.core, name)(data or number)
        return self.compare(official)

    def compare(self, official: Outcome) -> list[tuple[bytes, bytes]]:
        """Return the messages of both implementations in pairs. Messages to the same member keep their order."""
        sent, reads = self.drain()
        ours, theirs = without_notices(sent, official.messages), without_notices(official.messages, sent)
        theirs = self.without_repeated(theirs, len(theirs) - len(ours))
        assert list(map(meaning, ours)) == list(map(meaning, theirs))
        assert (self.hard_state, self.members, reads) == (official.hard_state, official.members, official.reads)
        return list(zip(ours, theirs, strict=True))

    def without_repeated(self, messages: list[bytes], surplus: int) -> list[bytes]:
        """Remove up to ``surplus`` repeated acknowledgments, which the Raft extension does not send."""
        kept = []
        for message in messages:
            decoded = raftpb.Message.FromString(message)
            if decoded.type == raftpb.MsgAppResp and not decoded.reject:
                if surplus > 0 and decoded.index == self.acknowledged:
                    surplus -= 1
                    continue
                self.acknowledged = decoded.index
            kept.append(message)
        return kept

    def drain(self) -> tuple[list[bytes], list[bytes]]:
        sent: list[bytes] = []
        answered: list[bytes] = []
        while (batch := self.core.ready()) is not None:
            number, _, hard_state, entries, committed, messages, messages_after, reads, _ = batch
            self.hard_state = hard_state or self.hard_state
            self.log |= {index: data if type else b"" for _, index, type, data in entries}
            self.core.persisted(number)
            if committed:
                self.apply(*committed)
            sent += [message for _, message in messages + messages_after]
            answered += [context for context, _ in reads]
            self.core.tell_commit()
        return sent, answered

    def apply(self, first: int, last: int) -> None:
        for change in filter(None, (self.log[index] for index in range(first, last + 1))):
            voters, learners = self.core.apply_conf_change(*decode_conf_change(change)[:2])
            self.members = ConfState(tuple(voters), tuple(learners))
        self.core.applied(last)


def without_notices(messages: list[bytes], others: list[bytes]) -> list[bytes]:
    """Sort the messages by receiver, and drop the empty appends that the other implementation did not send.

    Either implementation sometimes sends an empty append with information that the next heartbeat would also carry.
    """
    known = set(map(meaning, others))
    kept = [
        message
        for message in messages
        if message[1] != raftpb.MsgApp or has_entries(message) or meaning(message) in known
    ]
    return sorted(kept, key=receiver)


def has_entries(message: bytes) -> bool:
    return bool(raftpb.Message.FromString(message).entries)


def receiver(message: bytes) -> int:
    return raftpb.Message.FromString(message).to


def meaning(data: bytes) -> str:
    """Describe a message without its implementation-specific fields and its zero fields."""
    message = raftpb.Message.FromString(data)
    if message.type in CONTEXT_IS_ITS_OWN and message.context:
        message.context = b"its own"
    for part in (message, *message.entries):
        for field, value in part.ListFields():
            if not value:
                part.ClearField(field.name)
    return str(message)


class Twins:
    def __init__(self, size: int, library: Library) -> None:
        voters = tuple(range(1, size + 1))
        self.members = {id: Twin(id, voters, library) for id in voters}
        self.library = library

    def __call__(self, id: int, name: str, data: bytes = b"", number: int = 0, lost: int = 0) -> None:
        """Make one call and deliver all resulting messages, except the messages to member ``lost``."""
        sent = deque(self.members[id].call(name, data, number))
        while sent:
            ours, theirs = sent.popleft()
            to = receiver(ours)
            if to in self.members and to != lost:
                sent += self.members[to].call("step", ours, theirs=theirs)


def test_elections_proposals_reads_and_transfers_match_etcd_raft(library: Library) -> None:
    twins = Twins(3, library)
    twins(1, "campaign")
    for id in (1, 2, 3):
        twins(id, "propose", b"from %d" % id)
        twins(id, "read_index", b"read %d" % id)
        twins(1, "tick")
    twins(1, "transfer_leader", number=3)
    assert twins.members[3].core.status()[0] == 2
    twins(2, "transfer_leader", number=2)
    assert twins.members[2].core.status()[0] == 2


def test_catch_up_of_a_lagging_member_matches_etcd_raft(library: Library) -> None:
    twins = Twins(3, library)
    twins(1, "campaign")
    for number in range(5):
        twins(1, "propose", b"%d" % number, lost=3)
    twins(1, "report_unreachable", number=3)
    twins(1, "tick")
    twins(1, "tick")
    assert {twin.core.status()[3:] for twin in twins.members.values()} == {(9, 9, 9)}


def test_overwriting_uncommitted_entries_matches_etcd_raft(library: Library) -> None:
    twins = Twins(3, library)
    twins(1, "campaign")
    for number in range(4):
        twins.members[1].call("propose", b"lost %d" % number)
    for _ in range(40):  # no heartbeats arrive from the leader
        for id in (2, 3):
            twins(id, "tick", lost=1)
    leader = next(id for id in (2, 3) if twins.members[id].core.status()[0] == 2)
    twins(leader, "propose", b"kept")
    twins(leader, "tick")
    assert len({twin.core.status()[3:] for twin in twins.members.values()}) == 1
    assert twins.members[1].core.status()[2] == leader


@pytest.mark.parametrize("at", [1, 2])
def test_membership_changes_match_etcd_raft(library: Library, at: int) -> None:
    """The changes are proposed on the leader or on a follower."""
    twins = Twins(2, library)
    twins(1, "campaign")
    add, remove, update, add_learner = ConfChangeType
    for kind, id, members in (
        (add_learner, 3, ConfState((1, 2), (3,))),
        (update, 3, ConfState((1, 2), (3,))),
        (add, 3, ConfState((1, 2, 3))),
        (remove, 3, ConfState((1, 2))),
    ):
        twins(at, "propose_conf_change", encode_conf_change(ConfChange(kind, id, b"{}", 9)))
        assert twins.members[1].members == twins.members[2].members == members
