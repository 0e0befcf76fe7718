"""Clusters of whole members hold what they must, whatever happens to them and between them."""

from __future__ import annotations

from pathlib import Path

import pytest

import tests.consensus.raft.compiled  # noqa: F401  skips this file where the engine is not there
from tests.model import Put
from tests.simulation.failover_seeds import failover_script
from tests.simulation.member_seeds import damaged_script, guarded_script, members_script
from tests.simulation.members import Members
from tests.simulation.seeds import first_failure


@pytest.mark.parametrize("seeds", [range(1, 21), pytest.param(range(21, 71), marks=pytest.mark.all)], ids=str)
def test_worlds_of_members(seeds: range) -> None:
    assert not first_failure(members_script, seeds)


@pytest.mark.parametrize("seeds", [range(1, 11), pytest.param(range(11, 31), marks=pytest.mark.all)], ids=str)
def test_worlds_with_alarms_users_and_checkpoints(seeds: range) -> None:
    assert not first_failure(guarded_script, seeds)


@pytest.mark.parametrize("seeds", [range(1, 8), pytest.param(range(8, 71), marks=pytest.mark.all)], ids=str)
def test_clusters_under_load_keep_all_guarantees_during_failovers(seeds: range) -> None:
    assert not first_failure(failover_script, seeds)


@pytest.mark.all
def test_a_member_that_has_lost_a_part_of_its_log_stays_down() -> None:
    """It may have promised the others what it does not know any more."""
    assert not first_failure(damaged_script, range(1, 21))


@pytest.mark.parametrize("seed", range(1, 21))
def test_writers_hear_of_a_dead_leader_as_soon_as_there_is_another(seed: int, tmp_path: Path) -> None:
    """Those whose write was on its way to it, and those who come before its end is known."""
    world = Members(tmp_path, seed, 3)
    leader = next(node for node in world.nodes.values() if node.member.is_leader)
    clients = [client for client in world.clients.values() if client.node is not leader]
    for number in range(30):
        if number == 15:
            leader.crash()
        clients[number % 2].ask(Put(b"a", b"%d" % number))
        world.run(world.random.uniform(0, 0.0005))
    world.run(1.0)
    assert not any(client.calls for client in clients)
    world.finish()
