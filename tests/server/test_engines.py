"""Which directories a member starts on where the raft engine was not built."""

from __future__ import annotations

import sys
from types import SimpleNamespace

import pytest

from pyetcd.consensus.raft.conf_change import ConfChange, ConfChangeType, encode_conf_change
from pyetcd.consensus.raft.engine import Engine
from pyetcd.consensus.raft.records import Entry, EntryType, HardState
from pyetcd.errors import ConfigError
from pyetcd.server.peers.engines import next_engine
from pyetcd.state.cluster.membership import MemberInfo, Membership
from pyetcd.state.mvcc.memory import MemoryBackend

OWN, OTHER = 1, 2
VOTER, REMOVAL, LEARNER = ConfChangeType.ADD_NODE, ConfChangeType.REMOVE_NODE, ConfChangeType.ADD_LEARNER_NODE


@pytest.fixture(autouse=True)
def without_the_engine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "pyetcd.consensus.raft.cluster_engine", None)


def started(state: dict[int, int], log: list[tuple[int, int]]) -> Engine:
    """``state`` has members that are applied, ``log`` the changes behind them."""
    backend = MemoryBackend()
    for id, kind in state.items():
        Membership(backend, 0).add(MemberInfo(id, (f"http://m{id}:2380",), is_learner=kind == LEARNER))
    changes = [encode_conf_change(ConfChange(kind, id)) for kind, id in log]
    entries = [Entry(term=1, index=n, type=EntryType.CONF_CHANGE, data=data) for n, data in enumerate(changes, 1)]
    return next_engine(SimpleNamespace(), OWN, HardState(1, OWN, 0), entries, 0, backend)


@pytest.mark.parametrize(
    ("state", "log"),
    [
        ({OWN: VOTER, OTHER: LEARNER}, []),
        ({OWN: VOTER}, [(LEARNER, OTHER)]),
        ({}, [(VOTER, OWN), (LEARNER, OTHER), (REMOVAL, OTHER)]),
    ],
)
def test_the_only_voter_starts_again_after_a_learner_was_added(state: dict, log: list) -> None:
    assert started(state, log).is_alone


@pytest.mark.parametrize(
    ("state", "log"),
    [
        ({OWN: VOTER, OTHER: VOTER}, []),
        ({OWN: VOTER, OTHER: VOTER}, [(REMOVAL, OTHER)]),
        ({OWN: VOTER, OTHER: LEARNER}, [(VOTER, OTHER)]),
        ({OWN: LEARNER, OTHER: VOTER}, []),
        ({}, []),
    ],
)
def test_no_member_stands_alone_where_another_may_vote(state: dict, log: list) -> None:
    with pytest.raises(ConfigError, match="needs pyetcd's raft engine"):
        started(state, log)
