"""Run a few seeds of ``python -m tests.migrate.guarantees``."""

from __future__ import annotations

import pytest

from tests.migrate.guarantees.plan import generate
from tests.migrate.guarantees.run import run

# Each seed is listed with the step for which it was chosen. Choose another seed if the generator drops that step.
SEEDS = [
    ("exact-export", 13, "long_outage"),
    pytest.param("renumbered-export", 3, "end_export", marks=pytest.mark.all),
    pytest.param("mirror", 22, "foreign_write", marks=pytest.mark.all),
    pytest.param("forwarding-mirror", 4, "long_outage", marks=pytest.mark.release),
    pytest.param("exact-move", 27, "killed_cutover", marks=pytest.mark.all),
    pytest.param("renumbered-move", 15, "huge_deletion", marks=pytest.mark.all),
]


@pytest.mark.parametrize(("scenario", "seed", "step"), SEEDS)
def test_clients_keep_their_guarantees_across_a_switch(scenario, seed, step, tmp_path):
    outcome = run(generate(seed, scenario), tmp_path)
    assert not outcome.failure, outcome.failure
    assert f"step {step}" in outcome.reached
