"""Simulated clusters of complete members keep their invariants under member and network faults."""

from __future__ import annotations

from collections import Counter
from pathlib import Path

import pytest

from tests.model import Put
from tests.simulation.activities import format_overlaps, missing_pairs
from tests.simulation.members import Members
from tests.simulation.seeds import first_failure
from tests.simulation.swarm import corrupt_wal_script, swarm_script
from tests.upstream_tools import require_raft_extension

require_raft_extension()


@pytest.mark.parametrize("seeds", [range(1, 13), pytest.param(range(13, 51), marks=pytest.mark.release)], ids=str)
def test_random_cluster_simulations_keep_invariants(seeds: range) -> None:
    assert not first_failure(swarm_script, seeds)


def test_only_voter_that_restarts_is_not_reported_to_overlap_its_own_term() -> None:
    assert not first_failure(swarm_script, [880360])


@pytest.mark.all
def test_random_seeds_overlap_every_pair_of_background_activities() -> None:
    overlaps = Counter()
    for first in range(51, 251, 10):
        assert not first_failure(swarm_script, range(first, first + 10), overlaps)
        if not missing_pairs(overlaps):
            return
    pytest.fail(f"Extend episodes.py so that it produces the missing pairs.\n{format_overlaps(overlaps)}")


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
