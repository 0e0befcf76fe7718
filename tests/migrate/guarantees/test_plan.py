"""The generator of runs."""

from __future__ import annotations

from tests.migrate.guarantees.application import Application
from tests.migrate.guarantees.fault_steps import FaultSteps
from tests.migrate.guarantees.operator_steps import OperatorSteps
from tests.migrate.guarantees.plan import SCENARIOS, generate
from tests.migrate.guarantees.switch_steps import SwitchSteps


def test_same_seed_generates_the_same_plan_and_another_seed_does_not():
    assert generate(1, "mirror") == generate(1, "mirror")
    assert generate(1, "mirror").steps != generate(2, "mirror").steps


def test_many_seeds_use_every_fault_and_command_and_each_step_has_one_implementation():
    steps = {step for seed in range(50) for name in SCENARIOS for step in generate(seed, name, upstream=True).steps}
    assert {
        name for name in (*vars(FaultSteps), *vars(OperatorSteps), *vars(SwitchSteps)) if not name.startswith("_")
    } <= steps
    for step in steps:
        assert sum(hasattr(actor, step) for actor in (Application, FaultSteps, OperatorSteps, SwitchSteps)) == 1, step
