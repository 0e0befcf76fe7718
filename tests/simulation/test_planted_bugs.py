"""Simulated clusters find bugs: each of these is planted in every member, and some world complains of it."""

from __future__ import annotations

from math import inf

import pytest

import tests.consensus.raft.compiled  # noqa: F401  skips this file where the engine is not there
from pyetcd.consensus.raft.cluster_engine import ClusterEngine
from pyetcd.member.leadership import Leadership
from pyetcd.member.member import Member
from pyetcd.state.cluster.alarms import Alarms
from pyetcd.state.lease.lessor import Lessor
from pyetcd.state.watch.hub import WatchHub
from tests.simulation.member_seeds import guarded_script, members_script
from tests.simulation.node import WitnessedLog
from tests.simulation.planted import answer_before_the_write, first_violation
from tests.simulation.seeds import violation

SEEDS = (97, 73, *range(1, 201))
"""The first two found the rarest bugs when they were last looked for; if members change, others will."""


def test_an_answer_before_the_write(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(WitnessedLog, "save", answer_before_the_write)
    assert first_violation(members_script, SEEDS)


def test_a_read_without_the_question_to_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Member, "linearizable", lambda member, action, call=None: action(None))
    assert "at no moment" in first_violation(members_script, SEEDS)


def test_a_membership_change_that_raft_does_not_hear_of(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ClusterEngine, "apply_conf_change", lambda engine, change: None)
    assert first_violation(members_script, SEEDS)


def test_a_state_from_the_leader_that_watchers_do_not_hear_of(monkeypatch: pytest.MonkeyPatch) -> None:
    """Random worlds find it, too, but only after many."""
    writes = [f"put a {number} on={1 + number % 2}" for number in range(30)]
    script = [
        "members 3",
        "watch a on=3",
        "wait 1",
        "isolate 3",
        "wait 3",
        *writes,
        "wait 3",
        "mend",
        "wait 3",
        "put a 30 on=1",
    ]
    assert not violation(script)
    monkeypatch.setattr(WatchHub, "replaced", lambda hub, known: None)
    assert "a watcher" in str(violation(script))


def test_a_former_leader_that_goes_on_ending_leases(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Leadership, "_step_down", lambda leadership: None)
    monkeypatch.setattr(Leadership, "_lease_time_limit", lambda leadership: inf)
    monkeypatch.setattr(Member, "propose_as_leader", Member.propose)
    assert "too early" in first_violation(members_script, SEEDS)


def test_alarms_that_a_start_forgets(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Alarms, "load", lambda alarms: None)
    assert first_violation(guarded_script, SEEDS)


def test_a_checkpoint_that_takes_time_from_a_lease(monkeypatch: pytest.MonkeyPatch) -> None:
    checkpoint = Lessor.checkpoint
    monkeypatch.setattr(Lessor, "checkpoint", lambda lessor, id, left, now: checkpoint(lessor, id, left and 1, now))
    assert "too early" in first_violation(guarded_script, SEEDS)
