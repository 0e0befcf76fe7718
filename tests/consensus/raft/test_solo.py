"""SingleNodeEngine scenarios from bootstrap to restart, and the complete table of states and inputs."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pyetcd.consensus.raft import Entry, HardState, ReadState, Ready, Role, SingleNodeEngine, bootstrap_entries
from pyetcd.consensus.raft.engine import Engine
from pyetcd.errors import NoLeader

ME = 7


def next_ready(engine: Engine) -> Ready:
    ready = engine.ready()
    assert ready is not None
    return ready


def settle(engine: Engine) -> list[str]:
    """Persist and apply entries until the engine is idle. Return a description of each Ready batch."""
    seen = []
    while ready := engine.ready():
        seen.append(repr(ready))
        engine.persisted(ready)
        if ready.committed:
            engine.applied(ready.committed[-1].index)
    return seen


def bootstrapped() -> SingleNodeEngine:
    return SingleNodeEngine.bootstrap(ME, bootstrap_entries([(ME, b"{}")]))


def follower() -> SingleNodeEngine:
    return SingleNodeEngine(ME, HardState(2, ME, 2), (), 2)


def candidate() -> SingleNodeEngine:
    engine = follower()
    engine.campaign()
    return engine


def leader() -> SingleNodeEngine:
    engine = candidate()
    settle(engine)
    return engine


# -- scenarios -----------------------------------------------------------------------------------------------------


def test_new_single_node_becomes_leader_in_term_2_at_index_2() -> None:
    engine: Engine = bootstrapped()
    engine.campaign()
    assert settle(engine) == [
        "Ready 1 entries=[1/1] hard=(1,0,1) sync",
        "Ready 2 committed=[1/1]",
        "Ready 3 hard=(2,7,1) sync",
        "Ready 4 entries=[2/2] sync",
        "Ready 5 hard=(2,7,2) committed=[2/2]",
    ]
    assert (engine.role, engine.leader, engine.term) == (Role.LEADER, ME, 2)
    assert (engine.last_index, engine.commit_index, engine.applied_index) == (2, 2, 2)


def test_restart_increments_the_term_and_appends_one_empty_entry() -> None:
    engine = SingleNodeEngine(ME, HardState(2, ME, 4), (), 4)
    engine.campaign()
    assert settle(engine) == [
        "Ready 1 hard=(3,7,4) sync",
        "Ready 2 entries=[3/5] sync",
        "Ready 3 hard=(3,7,5) committed=[3/5]",
    ]


def test_restart_replays_unapplied_entries() -> None:
    """Entries 4 and 5 were committed. Entries 6 and 7 were on disk, but their commit index was not."""
    log = [Entry(2, index, 0, b"x") for index in (4, 5, 6, 7)]
    engine = SingleNodeEngine(ME, HardState(2, ME, 5), log, 3)
    engine.campaign()
    assert settle(engine) == [
        "Ready 1 committed=[2/4 2/5]",
        "Ready 2 hard=(3,7,5) sync",
        "Ready 3 entries=[3/8] sync",
        "Ready 4 hard=(3,7,8) committed=[2/6 2/7 3/8]",
    ]


def test_commit_index_starts_at_the_applied_index_if_the_stored_commit_index_is_lower() -> None:
    engine = SingleNodeEngine(ME, HardState(2, ME, 5), (), 9)
    assert (engine.commit_index, engine.last_index) == (9, 9)


def test_consecutive_proposals_form_one_batch_that_commits_when_persisted() -> None:
    engine = leader()
    engine.propose([(b"a", "first"), (b"b", None)])
    engine.propose([(b"c", None)])
    ready = next_ready(engine)
    assert repr(ready) == "Ready 4 entries=[3/4 3/5 3/6] sync"
    assert ready.entries[0] == Entry(3, 4, 0, b"a", "first")
    assert engine.ready() is None and engine.commit_index == 3
    engine.persisted(ready)
    assert repr(engine.ready()) == "Ready 5 hard=(3,7,6) committed=[3/4 3/5 3/6]"


def test_batches_in_flight_commit_in_order() -> None:
    engine = leader()
    engine.propose([(b"a", None)])
    first = next_ready(engine)
    engine.propose([(b"b", None)])
    second = next_ready(engine)
    engine.persisted(first)
    engine.propose([(b"c", None)])
    assert repr(engine.ready()) == "Ready 6 entries=[3/6] hard=(3,7,4) sync committed=[3/4]"
    engine.persisted(second)
    assert repr(engine.ready()) == "Ready 7 hard=(3,7,5) committed=[3/5]"


def test_proposal_does_not_commit_before_its_own_entry_is_persisted() -> None:
    """If a Ready without entries received the next proposal, that proposal would wrongly count as persisted."""
    engine = candidate()
    while (ready := next_ready(engine)).must_sync:
        engine.persisted(ready)
    engine.propose([(b"a", None)])
    assert ready.entries == []
    engine.persisted(ready)
    assert engine.commit_index == 3


def test_single_node_starts_a_raft_election_only_after_it_applies_its_committed_entries() -> None:
    engine = SingleNodeEngine(ME, HardState(2, ME, 2), [Entry(2, 2)], 1)
    engine.campaign()
    assert state_of(engine) == (Role.FOLLOWER, 2, 2, 2)
    engine.applied(2)
    assert state_of(engine) == (Role.CANDIDATE, 3, 2, 2)


def test_read_waits_until_an_entry_of_the_new_term_is_committed() -> None:
    """Entry 3 may have been acknowledged before the restart; a read at commit index 2 would miss it."""
    engine = SingleNodeEngine(ME, HardState(2, ME, 2), [Entry(2, 3)], 2)
    engine.campaign()
    engine.persisted(next_ready(engine))
    engine.read_index("r")
    ready = next_ready(engine)
    assert repr(ready) == "Ready 2 entries=[3/4] sync" and ready.reads == []
    engine.persisted(ready)
    assert next_ready(engine).reads == [ReadState("r", 4)]


def test_log_inconsistent_with_the_applied_or_commit_index_is_rejected() -> None:
    with pytest.raises(ValueError, match="expected entry 4, found entry 5"):
        SingleNodeEngine(ME, HardState(2, ME, 3), [Entry(2, 5)], 3)
    with pytest.raises(ValueError, match="log ends at entry 3, but entry 9 was committed"):
        SingleNodeEngine(ME, HardState(2, ME, 9), [Entry(2, 3)], 2)


# -- the state table -----------------------------------------------------------------------------------------------

STATES: dict[str, Callable[[], SingleNodeEngine]] = {
    "bootstrapped": bootstrapped,
    "follower": follower,
    "candidate": candidate,
    "leader": leader,
}

INPUTS: dict[str, Callable[[SingleNodeEngine], object]] = {
    "campaign": lambda engine: engine.campaign(),
    "propose": lambda engine: engine.propose([(b"x", None)]),
    "propose_conf_change": lambda engine: engine.propose_conf_change(b"x"),
    "read_index": lambda engine: engine.read_index("r"),
    "ready": lambda engine: engine.ready(),
    "persisted": lambda engine: engine.persisted(engine.ready() or Ready(0, None, [], [], False)),
    "applied_nothing": lambda engine: engine.applied(engine.applied_index),
    "applied_too_much": lambda engine: engine.applied(engine.commit_index + 1),
    "applied_backwards": lambda engine: engine.applied(engine.applied_index - 1),
    "tick": lambda engine: engine.tick(),
    "step": lambda engine: engine.step(b""),
}

# Maps each state and input to the resulting (role, term, last index, commit index), or to the expected exception. An
# input that is not listed leaves the state unchanged.
TABLE: dict[str, dict[str, tuple[Role, int, int, int] | type[Exception]]] = {
    "bootstrapped": {
        "propose": NoLeader,
        "propose_conf_change": NoLeader,
        "read_index": NoLeader,
    },
    "follower": {
        "campaign": (Role.CANDIDATE, 3, 2, 2),
        "propose": NoLeader,
        "propose_conf_change": NoLeader,
        "read_index": NoLeader,
    },
    "candidate": {
        "propose": NoLeader,
        "propose_conf_change": NoLeader,
        "read_index": NoLeader,
        "persisted": (Role.LEADER, 3, 3, 2),
    },
    "leader": {
        "propose": (Role.LEADER, 3, 4, 3),
        "propose_conf_change": (Role.LEADER, 3, 4, 3),
    },
}


def state_of(engine: SingleNodeEngine) -> tuple[Role, int, int, int]:
    return engine.role, engine.term, engine.last_index, engine.commit_index


@pytest.mark.parametrize("name", INPUTS)
@pytest.mark.parametrize("state", STATES)
def test_single_node_raft_follows_its_transition_table_for_every_state_and_input(state: str, name: str) -> None:
    engine = STATES[state]()
    before = state_of(engine)
    refused = ValueError if name in ("applied_too_much", "applied_backwards") else before
    expected = TABLE[state].get(name, refused)
    if isinstance(expected, tuple):
        INPUTS[name](engine)
        assert state_of(engine) == expected
    else:
        with pytest.raises(expected):
            INPUTS[name](engine)
        assert state_of(engine) == before
