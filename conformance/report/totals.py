"""Aggregate the results of a run for all report formats."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import NamedTuple

from ..baseline import CauseEntry, Entry
from ..execution.kept_history import expects_compaction
from ..execution.runner import CaseResult
from ..execution.step_runner import StepResult
from ..kubernetes_fields import INDEX, NOT_READ
from ..kubernetes_versions import (
    BASE_VERSION,
    NEW_GUARANTEE_SUFFIX,
    NEW_VERSION,
    Effect,
    Finding,
    describe_coverage,
    version_verdicts,
)
from ..skip_reasons import MAY_BE_PROXY, NEEDS_DEDICATED_CLUSTER, NOT_USED_BY_KUBERNETES
from ..terminal import pluralize
from .cause_list import Cause, list_causes

COMPACTION_CASE, COMPACTOR_CASE = "kubernetes/compacted", "kubernetes/compactor"
HARMLESS = "These differences are harmless, because Kubernetes does not read the fields"


class HarmlessField(NamedTuple):
    field: str
    example: str
    cases: list[str]

    def describe_cases(self) -> str:
        return self.cases[0] + f" and {pluralize(len(self.cases) - 1, 'other case')}" * (len(self.cases) > 1)


@dataclass
class Report:
    """Results of one run against the server called ``name``."""

    name: str
    version: str
    results: list[CaseResult]
    kubernetes: bool = False  # only the fields that the Kubernetes API server reads were compared
    command: str = ""  # the command that repeats the run
    reference: str = "etcd 3.7"
    unselected: int = 0  # the number of cases that --only and --skip excluded
    accepted: int = 0  # the number of differences that a baseline accepted
    accepted_entries: list[Entry] = field(default_factory=list)
    fixed: list[Entry] = field(default_factory=list)
    accepted_causes: set[CauseEntry] = field(default_factory=set)
    fixed_causes: set[CauseEntry] = field(default_factory=set)
    needs_dedicated_cluster: bool = False  # the server is an endpoint, and --dedicated-cluster is missing
    accepted_findings: list[Finding] = field(default_factory=list)

    @property
    def causes(self) -> list[Cause]:
        return list_causes(self.results, kubernetes=self.kubernetes)

    @property
    def harmless(self) -> list[HarmlessField]:
        """The fields that differ, but that Kubernetes does not read."""
        fields: dict[str, HarmlessField] = {}
        for result in self.results:
            found = [
                (f"{step.method} {INDEX.sub('', each.path)}", each.describe().removeprefix(f"{each.path}: "))
                for step in result.steps
                if step.is_harmless
                for each in step.harmless
            ]
            found += [
                (name, text.replace(NOT_READ, "")) for name, text in result.violations.items() if name in result.unread
            ]
            for name, example in found:
                cases = fields.setdefault(name, HarmlessField(name, example, [])).cases
                cases += [result.case.name] * (result.case.name not in cases)
        return list(fields.values())

    @property
    def missed_cells(self) -> list[str]:
        return [cell for result in self.results for cell in result.missed_cells]

    @property
    def compared_steps(self) -> list[StepResult]:
        return [step for result in self.results for step in result.compared_steps]

    @property
    def ran(self) -> list[CaseResult]:
        return [result for result in self.results if not result.skip_reason]

    @property
    def skipped(self) -> list[CaseResult]:
        return [result for result in self.results if result.skip_reason]

    @property
    def errored(self) -> list[CaseResult]:
        return [result for result in self.results if result.error]

    @property
    def is_checked(self) -> dict[str, bool]:
        return {name: state for result in self.results for name, state in result.is_checked.items()}

    @property
    def same(self) -> bool:
        return all(result.same for result in self.ran) and not self.stopped_at

    @property
    def stopped_at(self) -> CaseResult | None:
        return next((result for result in self.results if result.stop_reason), None)

    @property
    def has_results(self) -> bool:
        return bool(self.compared_steps or self.is_checked)

    @property
    def failures(self) -> int:
        return len(self.causes)

    @property
    def covers_new_kubernetes(self) -> bool:
        has_case = any(result.case.kubernetes_since and result.steps for result in self.ran)
        return has_case or any(name.endswith(NEW_GUARANTEE_SUFFIX) for name in self.is_checked)

    def _kubernetes_coverage(self, failures: int) -> str:
        new_failures = sum(each.affects_only_new_kubernetes for each in self.causes)
        return describe_coverage(self._tested_versions(), failures, new_failures, self._compaction_advice())

    def _tested_versions(self) -> list[str]:
        has_base = any(not each.case.kubernetes_since and (each.steps or not each.stop_reason) for each in self.ran)
        return [BASE_VERSION] * has_base + [NEW_VERSION] * self.covers_new_kubernetes

    def _compaction_advice(self) -> str:
        """Say how to test the compactor's transaction and requests at a compacted revision, or return "" if done."""
        tested = {each.method for each in self.compared_steps if expects_compaction(each.step, each.method)}
        has_compactor = any("dedicated" in each.case.needs and each.steps for each in self.results)
        is_tested = {COMPACTION_CASE: tested >= {"KV.Range", "Watch.Watch"}, COMPACTOR_CASE: has_compactor}
        if not (missing := [name for name, state in is_tested.items() if not state]):
            return ""
        options = [f"--only {name}" for name in missing if all(each.case.name != name for each in self.results)]
        steps = ["pass --dedicated-cluster if nobody else uses the cluster"] * self.needs_dedicated_cluster
        steps += [f"select the {'cases' if options[1:] else 'case'} with {' '.join(options)}"] * bool(options)
        return ", and ".join(steps) or f"let {missing[0]} run to its end"

    @property
    def findings(self) -> list[Finding]:
        harmless = [Finding(Effect.UNREAD_FIELDS, each.cases[0]) for each in self.harmless[:1]]
        return [each for cause in self.causes for each in cause.findings] + harmless

    def kubernetes_verdicts(self) -> dict[str, str]:
        """Return the worst effect on each version, if the run has used the Kubernetes profile."""
        if not self.kubernetes:
            return {}
        return version_verdicts(
            self.findings,
            self._tested_versions(),
            has_compaction=not self._compaction_advice(),
            accepted=self.accepted_findings,
            has_stopped=bool(self.stopped_at),
        )

    def allowed_counts(self) -> Counter[str]:
        """Return how often each field differed from etcd in a way that conformance/declared.toml allows."""
        return Counter(path for step in self.compared_steps if step.comparison for path in step.comparison.allowed)

    def summary(self) -> str:
        """Return a human-readable summary in one line."""
        steps = self.compared_steps
        equal = sum(1 for step in steps if step.comparison and step.comparison.same)
        matching = "match or have accepted differences" if self.accepted else "match"
        text = f"{self.name} ({self.version}): {equal} of {len(steps)} steps {matching}"
        if self.is_checked and not steps:
            text = f"{self.name} ({self.version}): {pluralize(sum(self.is_checked.values()), 'guarantee')} checked"
        text += f" in {pluralize(len(self.ran), 'case')}"
        if self.skipped:
            text += f", {pluralize(len(self.skipped), 'case')} skipped"
        if self.errored:
            text += f", {pluralize(len(self.errored), 'case')} could not run to completion"
        return text

    def verdict(self) -> str:
        """Return one line that says whether the server passed, and what was not tested."""
        text = f"PASS: The server {'has no differences from' if self.accepted else 'matches'} {self.reference}"
        text += " in the fields that Kubernetes reads" * bool(self.harmless)
        if failures := self.failures:
            text = f"FAIL: The server differs from {self.reference} in {pluralize(failures, 'way')}"
        elif self.stopped_at:
            text = f"INCOMPLETE: The finished cases found no difference from {self.reference}"
        if self.accepted:
            text += f", apart from {pluralize(self.accepted, 'accepted difference')}"
        if stop := self.stopped_at:
            text += f". The run stopped at {stop.case.name}: {stop.stop_reason.rstrip('.')}"
        skipped = [result for result in self.skipped if result.skip_reason != NOT_USED_BY_KUBERNETES]
        tested = {result.case.group for result in self.ran}
        names = sorted({result.case.group for result in skipped})
        groups = ", ".join(f"part of {name}" if name in tested else name for name in names)
        may_be_proxy = any(MAY_BE_PROXY in (result.skip_reason, *result.skip_counts) for result in self.results)
        steps = sum(result.skip_counts.total() for result in self.ran)
        unfinished = sum(bool(result.error) or result.ended_early for result in self.results)
        gaps = {
            "requests and fields that Kubernetes does not use": self.kubernetes,
            f"Kubernetes {NEW_VERSION}": self.kubernetes and not self.covers_new_kubernetes,
            f"{pluralize(len(skipped), 'skipped case')} ({groups})": len(skipped),
            "locks, elections, authentication, alarms and compaction (see --dedicated-cluster)": may_be_proxy,
            "the compactor's transaction (see --dedicated-cluster)": any(
                result.skip_reason == NEEDS_DEDICATED_CLUSTER for result in skipped
            ),
            pluralize(steps, "skipped step"): steps,
            f"the rest of {pluralize(unfinished, 'unfinished case')}": unfinished,
            pluralize(self.unselected, "unselected case"): self.unselected,
            "concurrent clients": "linearizable" not in self.is_checked,
            **{f"the guarantee {name}": not state for name, state in self.is_checked.items()},
            "whether periodic progress notifications arrive": not any(
                each.case.tests_periodic_progress for each in self.ran
            ),
            "connections that last over a minute": True,
            "fault injection (use hunt)": True,
        }
        versions = f" {self._kubernetes_coverage(failures)}" if self.kubernetes and self.has_results else ""
        return f"{text}.{versions} Not tested: {', '.join(gap for gap, applies in gaps.items() if applies)}."

    def skip_messages(self) -> list[str]:
        """Return one line for each reason why cases or steps were skipped."""
        cases = Counter(result.skip_reason for result in self.skipped)
        steps: Counter[str] = Counter()
        for result in self.results:
            steps += result.skip_counts
        return [_count(reason, cases[reason], steps[reason]) for reason in {**cases, **steps}]

    def first_reason(self) -> str:
        for result in self.results:
            if result.error or result.skip_reason:
                return result.error or result.skip_reason
        return "the selected test cases have no responses to check"


def _count(reason: str, cases: int, steps: int) -> str:
    counted = [pluralize(cases, "case")] * (cases > 0) + [pluralize(steps, "individual step")] * (steps > 0)
    return f"  skipped because {reason}: {', '.join(counted)}"
