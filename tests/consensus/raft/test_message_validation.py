"""Messages from peers are validated before Raft sees them, and the engine survives invalid messages.

Without validation, each of these messages would crash the process, be mistaken for a local message, or be
misinterpreted.
"""

from __future__ import annotations

import pytest

from tests.consensus.raft.extension import Core, entry, message, raftpb, snapshot

CHANGE, JOINT_CHANGE = raftpb.EntryConfChange, raftpb.EntryConfChangeV2


def follower() -> Core:
    """Return member 1 of three in term 2, with all entries up to index 3 applied."""
    return Core(1, ([1, 2, 3], []), (2, 0, 3), (3, 2), [], 10)


def append(*entries: raftpb.Entry, term: int = 2, log_term: int = 2, index: int = 3, commit: int = 3) -> bytes:
    return message(raftpb.MsgApp, term=term, logTerm=log_term, index=index, commit=commit, entries=entries)


ODD = {
    "for another member": message(raftpb.MsgHeartbeat, to=3, term=2),
    "for nobody": message(raftpb.MsgHeartbeat, to=0, term=2),
    "from nobody": message(raftpb.MsgHeartbeat, sender=0, term=2),
    "from this member": message(raftpb.MsgHeartbeat, sender=1, term=2),
    "a link's heartbeat": b"\x08\x08",
    "without a term": message(raftpb.MsgHeartbeat),
    "proposal with a term": message(raftpb.MsgProp, term=2, entries=[entry(0, 0, b"x")]),
    "proposal of nothing": message(raftpb.MsgProp),
    "proposal of an unknown type": message(raftpb.MsgProp, entries=[entry(0, 0, b"", JOINT_CHANGE)]),
    "read without a context": message(raftpb.MsgReadIndex),
    "type of the future": message(raftpb.MsgHeartbeat, term=2).replace(b"\x08\x08", b"\x08\x63", 1),
    "own time-out": message(raftpb.MsgHup, term=2),
    "own heartbeat": message(raftpb.MsgBeat, term=2),
    "own report of a lost member": message(raftpb.MsgUnreachable, term=2),
    "own report of a snapshot": message(raftpb.MsgSnapStatus, term=2),
    "own check of the quorum": message(raftpb.MsgCheckQuorum, term=2),
    "of a disk's thread": message(raftpb.MsgStorageAppend, term=2),
    "entries with a gap": append(entry(2, 4), entry(2, 6)),
    "entries from elsewhere": append(entry(2, 5)),
    "entries without a term": append(entry(0, 4)),
    "entries of the future": append(entry(3, 4)),
    "entries that go back": append(entry(2, 4), entry(1, 5)),
    "entries of an unknown type": append(entry(2, 4, b"", JOINT_CHANGE)),
    "entries behind no term": append(log_term=0),
    "entries at the end of numbers": append(entry(2, 0), index=2**64 - 1),
    "acknowledges what was never sent": message(raftpb.MsgAppResp, term=2, index=9),
    "snapshot of nothing": message(raftpb.MsgSnap, term=2),
    "snapshot without a term": message(raftpb.MsgSnap, term=2, snapshot=snapshot(0, 9, (1, 2, 3))),
    "snapshot of the future": message(raftpb.MsgSnap, term=2, snapshot=snapshot(3, 9, (1, 2, 3))),
    "snapshot without voters": message(raftpb.MsgSnap, term=2, snapshot=snapshot(2, 9, (), learners=[1])),
    "snapshot with a member twice": message(raftpb.MsgSnap, term=2, snapshot=snapshot(2, 9, (1, 2), learners=[1])),
    "snapshot amid a change": message(raftpb.MsgSnap, term=2, snapshot=snapshot(2, 9, (1, 2), voters_outgoing=[3])),
}  # fmt: skip


@pytest.mark.parametrize("odd", ODD.values(), ids=ODD.keys())
def test_follower_rejects_invalid_messages_and_keeps_working(odd: bytes) -> None:
    core = follower()
    before = core.status()
    assert not core.step(odd)
    assert core.ready() is None
    assert core.status() == before
    assert core.step(append(entry(2, 4, b"x")))


def test_leader_rejects_invalid_messages_and_stays_leader() -> None:
    core = leader()
    for odd in ODD.values():
        assert not core.step(odd)
    assert core.status()[0] == 2


def leader() -> Core:
    """Return member 1 after member 2 has elected it in term 3. The first entry of the term is on disk."""
    core = follower()
    core.campaign()
    drain(core)
    core.step(message(raftpb.MsgPreVoteResp, term=3))
    drain(core)
    core.step(message(raftpb.MsgVoteResp, term=3))
    drain(core)
    return core


def drain(core: Core) -> None:
    while (batch := core.ready()) is not None:
        core.persisted(batch[0])


def test_unparsable_message_is_rejected() -> None:
    core = follower()
    with pytest.raises(ValueError):
        core.step(b"\x3a\x7fnonsense")
    assert core.step(append(entry(2, 4)))


@pytest.mark.parametrize("number", [0, 2, 9])
def test_marking_an_unknown_batch_as_persisted_raises_value_error(number: int) -> None:
    core = follower()
    core.step(append(entry(2, 4)))
    assert core.ready() is not None
    with pytest.raises(ValueError):
        core.persisted(number)
    core.persisted(1)


@pytest.mark.parametrize("index", [2, 4, 9])
def test_marking_an_uncommitted_or_unpersisted_index_as_applied_raises_value_error(index: int) -> None:
    core = follower()
    core.step(append(entry(2, 4), commit=4))
    core.ready()
    with pytest.raises(ValueError):
        core.applied(index)
    core.persisted(1)
    core.applied(4)


def test_raft_panic_raises_runtime_error_and_stops_the_engine() -> None:
    """A heartbeat commits entries that this member acknowledged and then lost. The member must leave the cluster."""
    core = follower()
    with pytest.raises(RuntimeError, match="to_commit 9 is out of range"):
        core.step(message(raftpb.MsgHeartbeat, term=2, commit=9))
    for use in (core.ready, core.status, core.campaign, lambda: core.tick(10)):
        with pytest.raises(RuntimeError, match="raft has stopped"):
            use()
