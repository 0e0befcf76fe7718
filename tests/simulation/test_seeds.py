"""Seeded simulations keep their invariants, and they detect bugs that are injected into the member."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from pyetcd.member import applier, queue_limits
from pyetcd.state.lease.lessor import Lessor
from pyetcd.state.watch.hub import WatchHub
from pyetcd.storage.wal_segment_writer import SegmentWriter
from tests.datadriven import parse
from tests.simulation import seeds
from tests.simulation.database import Database
from tests.simulation.disk import Disk
from tests.simulation.members import Members
from tests.simulation.node import ObservedWal
from tests.simulation.planted_bugs import acknowledge_before_write, first_violation
from tests.simulation.script import run_script, run_step
from tests.simulation.seeds import first_failure, shrink
from tests.simulation.swarm import single_node_script as script
from tests.simulation.thresholds import shrunk

SEEDS = range(1, 101)


@pytest.mark.parametrize("seeds", [SEEDS[:15], pytest.param(SEEDS[15:60], marks=pytest.mark.release)], ids=str)
def test_random_single_node_simulations_keep_invariants(seeds: range) -> None:
    assert not first_failure(script, seeds)


def test_simulation_is_deterministic_for_the_same_steps(tmp_path: Path) -> None:
    for seed in (1, 2, 3):
        text = "\n".join(script(seed))
        one, other = (run_script(text, tmp_path / f"{seed}-{time}") for time in (1, 2))
        assert one.history.outcomes == other.history.outcomes
        assert one.nodes["1"].disk.operations == other.nodes["1"].disk.operations


def test_minimization_removes_steps_that_are_not_needed_to_reproduce_the_failure(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(seeds, "find_violation", lambda steps: {"watch b", "crash"} <= set(steps))
    assert shrink(["put a 1", "watch b", "wait 1", "put c 2", "put b 3", "crash", "start"]) == ["watch b", "crash"]


def test_shrunk_constant_also_changes_in_importing_modules_and_is_restored() -> None:
    original = queue_limits.MAX_BACKLOG_BYTES
    with shrunk("member.queue_limits", {"MAX_BACKLOG_BYTES": 7}):
        assert applier.MAX_BACKLOG_BYTES == queue_limits.MAX_BACKLOG_BYTES == 7
    assert applier.MAX_BACKLOG_BYTES == queue_limits.MAX_BACKLOG_BYTES == original


def test_await_stops_the_clock_at_the_transition_even_if_the_state_takes_no_time(tmp_path: Path) -> None:
    world = Members(tmp_path)
    for line in ("member m", "bulk-put k", "wait 1", "delete k l", "await sliced-apply 1", "get a on=target"):
        run_step(world, parse(line, 0))
    assert world.members["m"].member.applier.busy


def test_compaction_of_many_keys_in_the_smallest_batches_is_not_a_violation() -> None:
    steps = ["tune compaction_batch=1", "member m", "bulk-put k", "wait 1", "put a 1", "wait 1", "send 20 compact"]
    assert not seeds.find_violation(steps)


# -- planted bugs -------------------------------------------------------------------------------------------------


def test_simulation_detects_a_bug_that_sends_the_response_before_the_write_is_stored(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(ObservedWal, "save", acknowledge_before_write)
    assert first_violation(script, SEEDS)


def test_simulation_detects_write_without_fsync(monkeypatch: pytest.MonkeyPatch) -> None:
    write = Disk.write

    def unsynced(disk: Disk, *arguments: Any) -> None:
        disk.durable = False
        write(disk, *arguments)
        disk.durable = True

    monkeypatch.setattr(Disk, "write", unsynced)
    assert first_violation(script, SEEDS)


def test_simulation_fails_if_the_wal_is_truncated_before_the_database_is_flushed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(Database, "flush", Database.commit)
    assert first_violation(script, SEEDS)


def test_simulation_detects_a_bug_that_skips_syncing_the_wal_at_startup(monkeypatch: pytest.MonkeyPatch) -> None:
    """After kill -9, the last record can still be read, but a later power loss can remove it."""
    monkeypatch.setattr(SegmentWriter, "continue_at", lambda tail, offset: None)
    assert first_violation(script, range(100, 600))  # About one seed in a hundred finds this bug.


def test_simulation_detects_lost_watch_event(monkeypatch: pytest.MonkeyPatch) -> None:
    notify = WatchHub.notify
    monkeypatch.setattr(WatchHub, "notify", lambda hub, revision, *rest: revision % 10 and notify(hub, revision, *rest))
    assert first_violation(script, SEEDS)


def test_simulation_detects_an_injected_bug_that_lets_a_renewed_lease_expire(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Lessor, "renew_if_running", lambda lessor, lease, now: 5)
    assert first_violation(script, SEEDS)
