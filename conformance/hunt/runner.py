"""Run rounds until the time limit, and minimize and reproduce each violation."""

from __future__ import annotations

import time
from contextlib import closing
from dataclasses import replace
from functools import partial

from ..terminal import terminal
from .faults.registry import NONE
from .guarantees import Broken
from .known_violations import KnownViolations
from .outages import Outages
from .plan import Plan
from .round import Round
from .round_executor import RoundExecutor
from .shrink import shortest
from .verdict import Verdict, Violation


class Hunter:
    """``again`` is the number of attempts to reproduce a violation.  ``keep`` is the directory for logs and data."""

    def __init__(
        self, stage: RoundExecutor, verdict: Verdict, known: KnownViolations, again: int, keep: str = ""
    ) -> None:
        self._stage, self._verdict, self._known, self._again, self._keep = stage, verdict, known, again, keep
        self._say, self._began = terminal().print, time.monotonic()
        self.outages = Outages()

    def hunt(self, plan: Plan, seconds: float) -> None:
        self._verdict.planned, self._verdict.leases = plan.faults, plan.leases
        for each in plan.rounds():
            played = self._play(each)
            self.outages.note(played.blows, played.history)
            finds = [find for broken in played.broken if (find := self._note(broken, played))]
            self._follow_up(finds, replace(each, faults=played.faults))
            if self._verdict.seconds >= seconds:
                return

    def _play(self, plan: Plan) -> Round:
        played, verdict = self._stage.play(plan), self._verdict
        verdict.rounds += 1
        verdict.calls += played.requests
        verdict.faults.update(blow.fault for blow in played.blows)
        verdict.seconds = round(time.monotonic() - self._began, 1)
        self._say(f"{verdict.seconds:5.0f} s  {played.describe()}")
        return played

    def _note(self, broken: Broken, played: Round) -> Violation | None:
        """Return a new violation, or None if it is a known one or its guarantee has been reported already."""
        if any(self._known.has(broken.guarantee, fault) for fault in played.faults):
            self._verdict.known[broken.guarantee] += 1
        elif (first := self._verdict.finds.get(broken.guarantee)) is None:
            return self._announce(Violation(*broken, self._verdict.seconds, list(played.faults), played.plan.command()))
        elif not set(first.faults) <= {NONE, *played.faults}:
            first.also.setdefault(", ".join(played.faults), broken.sentence)
            self._say(f"  {broken.guarantee}: {broken.sentence}")
        return None

    def _announce(self, find: Violation) -> Violation:
        self._verdict.finds[find.guarantee] = find
        self._say(f"VIOLATED: {find.headline()}")
        return find

    def _follow_up(self, finds: list[Violation], plan: Plan) -> None:
        if finds and self._keep:
            self._say(f"  logs and data: {self._stage.save(self._keep, finds[0].guarantee)}")
        for find in finds:
            if self._again:
                self._say(f"  minimizing the faults and the workload that violate {find.guarantee}")
                self._repeat(find, shortest(plan, partial(self._shows, find)))
            self._say(f"  {find.guarantee}: {find.certainty()}\n  {find.command}")

    def _repeat(self, find: Violation, plan: Plan) -> None:
        find.faults, find.command = list(plan.faults), plan.command()
        for _ in range(self._again):
            find.again += self._shows(find, plan)
            find.rounds += 1

    def _shows(self, find: Violation, plan: Plan) -> bool:
        """Run a round on new servers, and return whether it violates the same guarantee."""
        self._stage.close()
        with closing(self._stage):
            return any(broken.guarantee == find.guarantee for broken in self._play(plan).broken)
