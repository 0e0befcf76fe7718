"""Worlds by seed hold what they must; and with a bug planted in the member they say so."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from pyetcd.state.lease.lessor import Lessor
from pyetcd.state.mvcc.memory import MemoryBackend
from pyetcd.state.watch.hub import WatchHub
from pyetcd.storage.segment_writer import SegmentWriter
from tests.simulation import seeds
from tests.simulation.disk import Disk
from tests.simulation.node import WitnessedLog
from tests.simulation.planted import answer_before_the_write, first_violation
from tests.simulation.script import play
from tests.simulation.seeds import first_failure, script, shrink

SEEDS = range(1, 101)


@pytest.mark.parametrize("seeds", [SEEDS[:40], pytest.param(SEEDS[40:], marks=pytest.mark.all)], ids=str)
def test_a_hundred_worlds(seeds: range) -> None:
    assert not first_failure(script, seeds)


def test_a_script_gives_the_same_world_again(tmp_path: Path) -> None:
    for seed in (1, 2, 3):
        text = "\n".join(script(seed))
        one, other = (play(text, tmp_path / f"{seed}-{time}") for time in (1, 2))
        assert one.history.outcomes == other.history.outcomes
        assert one.nodes["m"].disk.operations == other.nodes["m"].disk.operations


def test_what_a_failure_does_not_need_is_left_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(seeds, "violation", lambda steps: {"watch b", "crash"} <= set(steps))
    assert shrink(["put a 1", "watch b", "wait 1", "put c 2", "put b 3", "crash", "start"]) == ["watch b", "crash"]


# -- planted bugs -------------------------------------------------------------------------------------------------


def test_an_answer_before_the_write_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(WitnessedLog, "save", answer_before_the_write)
    assert first_violation(script, SEEDS)


def test_a_write_without_its_sync_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    write = Disk.write

    def unsynced(disk: Disk, *arguments: Any) -> None:
        disk.durable = False
        write(disk, *arguments)
        disk.durable = True

    monkeypatch.setattr(Disk, "write", unsynced)
    assert first_violation(script, SEEDS)


def test_a_log_that_is_cut_before_the_state_is_on_disk_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(MemoryBackend, "flush", MemoryBackend.commit)
    assert first_violation(script, SEEDS)


def test_a_start_that_trusts_what_only_the_memory_has_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    """After kill -9 the last record may be read, and be gone after a power cut."""
    monkeypatch.setattr(SegmentWriter, "continue_at", lambda tail, offset: None)
    assert first_violation(script, SEEDS)


def test_a_lost_event_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    notify = WatchHub.notify
    monkeypatch.setattr(WatchHub, "notify", lambda hub, revision, *rest: revision % 10 and notify(hub, revision, *rest))
    assert first_violation(script, SEEDS)


def test_a_lease_that_ends_in_spite_of_its_renewal_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Lessor, "renew_if_running", lambda lessor, lease, now: 5)
    assert first_violation(script, SEEDS)
