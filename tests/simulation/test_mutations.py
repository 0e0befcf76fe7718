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
def test_the_methods_that_a_mutation_replaces_exist(name: str) -> None:
    originals = [getattr(owner, method) for owner, method, _ in MUTATIONS[name]()]
    with planted(name):
        pass
    assert originals == [getattr(owner, method) for owner, method, _ in MUTATIONS[name]()]


@pytest.mark.parametrize("name", COMMON)
def test_a_common_mutation_is_found_within_a_few_seeds(name: str) -> None:
    assert COMMON[name] in str(first_detection(name, range(1, 21)))
