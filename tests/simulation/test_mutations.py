"""The random simulation finds the bugs of mutations.py."""

from __future__ import annotations

import pytest

import tests.consensus.raft.extension  # noqa: F401  This import skips the file without the Raft extension.
from tests.simulation.mutation_report import first_detection
from tests.simulation.mutations import MUTATIONS, planted

COMMON = {
    "acknowledge-before-sync": "before the entry was on disk",
    "vote-not-persisted": "lost its vote",
    "read-before-apply": "non-linearizable read",
}
"""Mutations that nearly every seed finds, and their violations."""


@pytest.mark.parametrize("name", MUTATIONS)
def test_bug_injection_restores_the_original_methods_when_it_ends(name: str) -> None:
    """The test also fails if a bug targets a method that does not exist."""
    originals = [getattr(owner, method) for owner, method, _ in MUTATIONS[name]()]
    with planted(name):
        pass
    assert originals == [getattr(owner, method) for owner, method, _ in MUTATIONS[name]()]


@pytest.mark.parametrize("name", COMMON)
def test_simulator_finds_the_simpler_injected_bugs_within_20_runs(name: str) -> None:
    assert COMMON[name] in str(first_detection(name, range(1, 21)))
