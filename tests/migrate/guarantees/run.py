"""Execute a plan, and check its history."""

from __future__ import annotations

import shutil
import tempfile
import traceback
from bisect import bisect_right
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from tests.migrate.guarantees import history as h
from tests.migrate.guarantees.application import MEDIUM_TTL
from tests.migrate.guarantees.checker import check
from tests.migrate.guarantees.environment import Environment
from tests.migrate.guarantees.fault_steps import FaultSteps
from tests.migrate.guarantees.operator_steps import OperatorSteps
from tests.migrate.guarantees.plan import LOCKSTEP_BREAKERS, Plan
from tests.migrate.guarantees.session import Stuck
from tests.migrate.guarantees.switch_steps import SwitchSteps

SETTINGS = ("authentication", "prefix", "holds", "lags", "overwrites", "old_release")


@dataclass(frozen=True)
class Outcome:
    reached: set[str]
    failure: str  # empty if the run has passed
    problems: tuple[str, ...] = ()


def run_in_temporary_directory(plan: Plan) -> Outcome:
    folder = Path(tempfile.mkdtemp(prefix=f"guarantees-{plan.seed}-"))
    outcome = run(plan, folder)
    if not outcome.failure:
        shutil.rmtree(folder)
    return outcome


def run(plan: Plan, folder: Path) -> Outcome:
    starts: list[int] = []  # the history index at which each step began
    errors = []
    with ExitStack() as cleanup:
        env = Environment(plan, folder, cleanup)
        try:
            _execute(env, starts)
        except Exception as error:
            reason = error if isinstance(error, Stuck) else traceback.format_exc()
            errors.append(f"step {len(starts)} did not finish: {reason}")
    history, steps = env.app.history, plan.steps[: len(starts)]
    problems = [
        f"step {bisect_right(starts, record)} violated {rule.name}: {rule.value}\n    record {record}: {detail[:800]}"
        for rule, record, detail in check(history)
    ] + errors
    reached = env.reached | {f"step {step}" for step in steps} | _observed_states(plan, history)
    if not problems:
        return Outcome(reached, "")
    lines = (f"{index} (step {bisect_right(starts, index)}) {record}\n" for index, record in enumerate(history))
    (folder / "history.log").write_text("".join(lines))
    options = f"--scenarios {plan.scenario} --first {plan.seed} --seeds 1{' --upstream' * plan.upstream}"
    report = [
        f"seed {plan.seed} ({plan.scenario}) FAILED",
        f"settings: fence={plan.fence} " + " ".join(name for name in SETTINGS if getattr(plan, name)),
        "steps: " + ", ".join(f"{number} {step}" for number, step in enumerate(steps, 1)),
        *problems,
        f"logs and history: {folder}",
        f"to repeat: python -m tests.migrate.guarantees {options}",
    ]
    return Outcome(reached, "\n  ".join(report), tuple(problems))


def _execute(env: Environment, starts: list[int]) -> None:
    app = env.app
    actors = (app, FaultSteps(env), OperatorSteps(env), SwitchSteps(env))
    env.start_source()
    for step in env.plan.steps:
        starts.append(len(app.history))
        actor = next(actor for actor in actors if hasattr(actor, step))
        env.may_have_diverged |= step in LOCKSTEP_BREAKERS
        getattr(actor, step)()
        app.renew_leases(MEDIUM_TTL)
        app.read()
        app.poll_locks()
        if isinstance(actor, SwitchSteps) or step.startswith(("complete", "verify")):
            app.history.append(h.SavedValues(env.migration.saved_values()))
            if check(app.history):
                break
    for name, capture in env.unowned.items():
        env.record_unowned(name, capture)


def _observed_states(plan: Plan, history: list[h.Record]) -> set[str]:
    states = {f"scenario {plan.scenario}", f"fence {plan.fence}"}
    states |= {name for name in SETTINGS if getattr(plan, name)}
    last_switch = -1
    for index, record in enumerate(history):
        match record:
            case h.Switch():
                last_switch = index
            case h.Watch(after, events) if after < last_switch:
                states.add(f"watch {'compacted' if events is None else 'resumed'} across a switch")
            case h.Write(revision=None):
                states.add("write with an unknown outcome")
    return states
