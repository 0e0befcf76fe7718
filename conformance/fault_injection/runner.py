"""Run test rounds until the time limit. For each violation, look for a smaller round that reproduces it."""

from __future__ import annotations

import time
from contextlib import closing
from dataclasses import replace
from functools import partial

from ..terminal import terminal
from .fault_round import Round
from .faults.registry import NONE
from .guarantees import BrokenGuarantee
from .known_violations import KnownViolations
from .plan import Plan
from .round_executor import RoundExecutor
from .shrink import minimize_plan
from .verdict import HuntResult, Violation
from .write_downtime import Outages


class HuntRunner:
    """Runs the rounds of a fault-injection test, and minimizes and reproduces each violation.

    ``again`` is the number of attempts to reproduce a violation. ``keep`` is the directory for logs and data.
    """

    def __init__(
        self, executor: RoundExecutor, verdict: HuntResult, known: KnownViolations, again: int, keep: str = ""
    ) -> None:
        self._executor, self._verdict, self._known, self._repro_attempts, self._artifacts_dir = (
            executor,
            verdict,
            known,
            again,
            keep,
        )
        self._print, self._started_at = terminal().print, time.monotonic()
        self.outages = Outages()

    def hunt(self, plan: Plan, seconds: float) -> None:
        self._verdict.planned, self._verdict.leases = plan.faults, plan.leases
        for each in plan.rounds():
            test_round = self._play(each)
            self.outages.note(test_round.injections, test_round.history)
            violations = [
                violation for broken in test_round.broken if (violation := self._record_violation(broken, test_round))
            ]
            self._save_and_minimize(violations, replace(each, faults=test_round.faults))
            if self._verdict.seconds >= seconds:
                return

    def _play(self, plan: Plan) -> Round:
        test_round, verdict = self._executor.play(plan), self._verdict
        verdict.rounds += 1
        verdict.calls += test_round.requests
        verdict.faults.update(injection.fault for injection in test_round.injections)
        verdict.seconds = round(time.monotonic() - self._started_at, 1)
        self._print(f"{verdict.seconds:5.0f} s  {test_round.describe()}")
        return test_round

    def _record_violation(self, broken: BrokenGuarantee, test_round: Round) -> Violation | None:
        """Record that a guarantee was violated. If the violation is new, announce it and return it as a Violation.

        Return None if ``--known-violations`` lists the violation, or if the same guarantee was violated earlier.
        """
        if any(self._known.has(broken.guarantee, fault) for fault in test_round.faults):
            self._verdict.known[broken.guarantee] += 1
        elif (first := self._verdict.finds.get(broken.guarantee)) is None:
            return self._announce(
                Violation(*broken, self._verdict.seconds, list(test_round.faults), test_round.plan.command())
            )
        elif not set(first.faults) <= {NONE, *test_round.faults}:
            first.also.setdefault(", ".join(test_round.faults), broken.sentence)
            self._print(f"  {broken.guarantee}: {broken.sentence}")
        return None

    def _announce(self, violation: Violation) -> Violation:
        self._verdict.finds[violation.guarantee] = violation
        self._print(f"VIOLATED: {violation.headline()}")
        return violation

    def _save_and_minimize(self, violations: list[Violation], plan: Plan) -> None:
        if violations and self._artifacts_dir:
            self._print(f"  logs and data: {self._executor.save(self._artifacts_dir, violations[0].guarantee)}")
        for violation in violations:
            if self._repro_attempts:
                self._print(
                    f"  trying to reproduce the {violation.guarantee} violation with fewer faults and a smaller "
                    "workload"
                )
                self._repeat(violation, minimize_plan(plan, partial(self._reproduces, violation)))
            self._print(f"  {violation.guarantee}: {violation.certainty()}\n  {violation.command}")

    def _repeat(self, violation: Violation, plan: Plan) -> None:
        violation.faults, violation.command = list(plan.faults), plan.command()
        for _ in range(self._repro_attempts):
            violation.again += self._reproduces(violation, plan)
            violation.rounds += 1

    def _reproduces(self, violation: Violation, plan: Plan) -> bool:
        """Run ``plan`` once on new servers, and return whether ``violation.guarantee`` is violated again."""
        self._executor.close()
        with closing(self._executor):
            return any(broken.guarantee == violation.guarantee for broken in self._play(plan).broken)
