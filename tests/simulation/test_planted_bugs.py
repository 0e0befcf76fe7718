"""The simulation detects injected bugs that only a dedicated script can trigger, unlike those in mutations.py."""

from __future__ import annotations

import pytest

import tests.consensus.raft.extension  # noqa: F401  This import skips the file without the Raft extension.
from pyetcd.state.cluster.alarms import Alarms
from pyetcd.state.watch.hub import WatchHub
from tests.simulation.planted_bugs import first_violation
from tests.simulation.seeds import find_violation
from tests.simulation.swarm import guarded_script


def test_simulation_detects_a_bug_in_which_watchers_are_not_told_about_an_installed_snapshot(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Random simulations also find this bug, but only after many seeds."""
    writes = [f"put a {number} on={1 + number % 2}" for number in range(30)]
    script = [
        "members 3",
        "watch a on=3",
        "wait 1",
        "isolate 3",
        "wait 3",
        *writes,
        "wait 3",
        "heal-network",
        "wait 3",
        "put a 30 on=1",
    ]
    assert not find_violation(script)
    monkeypatch.setattr(WatchHub, "on_store_replaced", lambda hub, known: None)
    assert "a watcher" in str(find_violation(script))


def test_simulation_detects_alarms_lost_on_restart(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Alarms, "load", lambda alarms: None)
    assert first_violation(guarded_script, range(1, 201))
