"""The data directories on which a member can start without the Raft extension."""

from __future__ import annotations

import sys
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from pyetcd.consensus.raft.conf_change import ConfChange, encode_conf_change
from pyetcd.consensus.raft.engine import Engine
from pyetcd.consensus.raft.wal_records import Entry, EntryType, HardState
from pyetcd.errors import ConfigError
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.peers.raft_engine_selection import load_engine
from pyetcd.state.cluster.membership import MemberInfo, Membership
from pyetcd.state.cluster.membership_changes import addition, promotion, removal
from pyetcd.state.mvcc.memory_backend import MemoryBackend
from tests.clusters.raw_requests import OK, call
from tests.servers import ADVERTISED_PEER, WITHOUT_ENGINE, Server, free_ports

OWN, OTHER = (MemberInfo(id, (f"http://m{id}:2380",)) for id in (1, 2))
LEARNER = replace(OTHER, is_learner=True)
AT_OWN_ADDRESS = replace(OWN, id=OTHER.id)


@pytest.fixture(autouse=True)
def without_the_engine(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "pyetcd.consensus.raft.cluster_engine", None)


def started(state: list[MemberInfo], log: list[ConfChange], commit: int) -> Engine:
    """Start an engine. ``state`` has the applied members, and ``log`` has the later membership changes."""
    backend = MemoryBackend()
    for member in state:
        Membership(backend, 0).add(member)
    entries = [Entry(1, n, EntryType.CONF_CHANGE, encode_conf_change(change)) for n, change in enumerate(log, 1)]
    return load_engine(SimpleNamespace(max_learners=1), OWN.id, HardState(1, OWN.id, commit), entries, 0, backend)


@pytest.mark.parametrize(
    ("state", "log", "commit"),
    [
        ([OWN, LEARNER], [], 0),
        ([OWN], [addition(LEARNER)], 0),
        ([], [addition(OWN), addition(LEARNER), removal(OTHER.id)], 0),
        ([OWN], [addition(AT_OWN_ADDRESS)], 0),
        ([OWN, OTHER], [removal(OTHER.id)], 1),
        ([], [addition(OTHER), addition(OWN), removal(OTHER.id)], 3),
    ],
)
def test_member_that_is_the_only_voter_can_restart_without_the_raft_extension(
    state: list, log: list, commit: int
) -> None:
    assert started(state, log, commit).is_single_node


@pytest.mark.parametrize(
    ("state", "log", "commit"),
    [
        ([OWN, OTHER], [], 0),
        ([OWN, OTHER], [removal(OTHER.id)], 0),
        ([OWN, LEARNER], [promotion(OTHER.id)], 0),
        ([OWN], [addition(OTHER)], 0),
        ([OWN], [addition(OTHER), removal(OTHER.id)], 0),
        ([replace(OWN, is_learner=True), OTHER], [], 0),
        ([], [], 0),
    ],
)
def test_startup_requires_the_raft_extension_module_if_another_voter_might_exist(
    state: list, log: list, commit: int
) -> None:
    """The other voter can be in the stored membership or in the log."""
    with pytest.raises(ConfigError, match="requires pyetcd's Raft extension"):
        started(state, log, commit)


def test_server_without_the_raft_extension_rejects_a_second_voter_and_can_restart(tmp_path: Path) -> None:
    def add(url: str, *, learner: bool = False) -> tuple[str, str]:
        return call(server.endpoint, "Cluster/MemberAdd", rpc.MemberAddRequest(peerURLs=[url], isLearner=learner))

    with Server(WITHOUT_ENGINE, tmp_path) as server:
        assert "Peer URLs already exists" in add(ADVERTISED_PEER)[1]
        assert add(f"http://127.0.0.1:{next(free_ports)}", learner=True)[0] == OK
        server.kill()
        server.start()
        assert "second voting member" in add(f"http://127.0.0.1:{next(free_ports)}")[1]
