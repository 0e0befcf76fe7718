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

    ``repro_attempts`` is the number of attempts to reproduce a violation. If ``artifacts_dir`` is set, the members'
    logs and data are copied to that directory after each new violation.
    """

    def __init__(
        self,
        executor: RoundExecutor,
        result: HuntResult,
        known: KnownViolations,
        repro_attempts: int,
        artifacts_dir: str = "",
    ) -> None:
        self._executor, self._result, self._known, self._repro_attempts, self._artifacts_dir = (
            executor,
            result,
            known,
            repro_attempts,
            artifacts_dir,
        )
        self._print, self._started_at = terminal().print, time.monotonic()
        self.outages = Outages()

    def hunt(self, plan: Plan, seconds: float) -> None:
        self._result.planned = plan.faults
        for each in plan.rounds():
            test_round = self._run_round(each)
            self.outages.record(test_round.injections, test_round.history)
            violations = [
                violation for broken in test_round.broken if (violation := self._record_violation(broken, test_round))
            ]
            self._save_and_minimize(violations, replace(each, faults=test_round.faults))
            if self._result.seconds >= seconds:
                return

    def _run_round(self, plan: Plan) -> Round:
        test_round, result = self._executor.run_round(plan), self._result
        result.rounds += 1
        result.checked |= test_round.checked
        result.requests += test_round.requests
        result.faults.update(injection.fault for injection in test_round.injections)
        result.seconds = round(time.monotonic() - self._started_at, 1)
        self._print(f"{result.seconds:5.0f} s  {test_round.describe()}")
        return test_round

    def _record_violation(self, broken: BrokenGuarantee, test_round: Round) -> Violation | None:
        """Record that a guarantee was violated. If the violation is new, announce it and return it as a Violation.

        Return None if ``--known-violations`` lists the violation, or if the same guarantee was violated earlier.
        """
        if any(self._known.has(broken.guarantee, fault) for fault in test_round.faults):
            self._result.known[broken.guarantee] += 1
        elif (first := self._result.violations.get(broken.guarantee)) is None:
            return self._announce(
                Violation(*broken, self._result.seconds, list(test_round.faults), test_round.plan.command())
            )
        elif not set(first.faults) <= {NONE, *test_round.faults}:
            first.also.setdefault(", ".join(test_round.faults), broken.message)
            self._print(f"  {broken.guarantee}: {broken.message}")
        return None

    def _announce(self, violation: Violation) -> Violation:
        self._result.violations[violation.guarantee] = violation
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
                self._count_reproductions(violation, minimize_plan(plan, partial(self._reproduces, violation)))
            self._print(f"  {violation.guarantee}: {violation.certainty()}\n  {violation.command}")

    def _count_reproductions(self, violation: Violation, plan: Plan) -> None:
        violation.faults, violation.command = list(plan.faults), plan.command()
        for _ in range(self._repro_attempts):
            violation.again += self._reproduces(violation, plan)
            violation.rounds += 1

    def _reproduces(self, violation: Violation, plan: Plan) -> bool:
        """Run ``plan`` once on new servers, and return whether ``violation.guarantee`` is violated again."""
        self._executor.close()
        with closing(self._executor):
            return any(broken.guarantee == violation.guarantee for broken in self._run_round(plan).broken)
