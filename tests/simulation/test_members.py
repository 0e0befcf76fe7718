"""Simulated clusters of complete members keep their invariants under member and network faults."""

from __future__ import annotations

from pathlib import Path

import pytest
from tests.simulation.failover_seeds import failover_script
from tests.simulation.member_seeds import corrupt_wal_script, guarded_script, members_script

import tests.consensus.raft.extension  # noqa: F401  This import skips the file without the Raft extension.
from tests.model import Put
from tests.simulation.members import Members
from tests.simulation.seeds import first_failure


@pytest.mark.parametrize("seeds", [range(1, 21), pytest.param(range(21, 71), marks=pytest.mark.all)], ids=str)
def test_random_cluster_simulations_keep_invariants(seeds: range) -> None:
    assert not first_failure(members_script, seeds)


@pytest.mark.parametrize("seeds", [range(1, 11), pytest.param(range(11, 31), marks=pytest.mark.all)], ids=str)
def test_simulations_that_use_alarms_and_auth_and_lease_checkpoints_violate_no_invariant(seeds: range) -> None:
    assert not first_failure(guarded_script, seeds)


@pytest.mark.parametrize("seeds", [range(1, 8), pytest.param(range(8, 71), marks=pytest.mark.all)], ids=str)
def test_simulated_failovers_under_load_violate_no_invariant(seeds: range) -> None:
    assert not first_failure(failover_script, seeds)


@pytest.mark.all
def test_member_that_lost_part_of_its_wal_refuses_to_restart() -> None:
    """The member may have acknowledged entries that it no longer has."""
    assert not first_failure(corrupt_wal_script, range(1, 21))


@pytest.mark.parametrize("seed", range(1, 21))
def test_pending_writes_finish_as_soon_as_new_leader_is_elected(seed: int, tmp_path: Path) -> None:
    """This covers writes in flight to the crashed leader, and writes sent before the crash is detected."""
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
