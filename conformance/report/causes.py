"""Group the failed steps of a run by the cause of their differences."""

from __future__ import annotations

import re
from collections import defaultdict

from ..case_format.compare import Difference, normalize_spaces
from ..execution.runner import CaseResult
from ..execution.step_runner import StepResult
from ..terminal import pluralize

INDEX = re.compile(r"^\[\d+\]\.|\[\d+\]")
Failures = list[tuple[CaseResult, StepResult]]


def by_cause(results: list[CaseResult]) -> dict[str, Failures]:
    """Return the failed steps by cause, beginning with the most frequent cause. Each step has one cause."""
    groups: defaultdict[str, Failures] = defaultdict(list)
    for result in results:
        for step in result.compared_steps:
            if step.comparison and not step.comparison.same:
                groups[_cause(step)].append((result, step))
    return dict(sorted(groups.items(), key=lambda group: -len(group[1])))


def describe_cause(cause: str, failures: Failures) -> str:
    """Return the cause with its count and one example."""
    result, step = failures[0]
    difference = _main_difference(step)
    expected, actual = (text if text.isprintable() else repr(text) for text in difference.excerpts())
    cases = pluralize(len({each.case.name for each, _ in failures}), "case")
    return (
        f"{cause}: {pluralize(len(failures), 'step')} in {cases}, for example\n"
        f"  {result.case.path.name}:{step.step.line}: {result.case.name} {step.method} {difference.path}: "
        f"expected {expected}, got {actual}"
    )


def _main_difference(step: StepResult) -> Difference:
    assert step.comparison is not None
    return min(step.comparison.differences, key=lambda each: each.path != "status")


def _cause(step: StepResult) -> str:
    field = INDEX.sub("", _main_difference(step).path)
    code = step.actual.status.code if step.actual.status else "OK"
    if field == "status" and code == "Unimplemented":
        return f"{step.method} is not implemented"
    if field == "status":  # Many RPCs share an error.
        if step.step.outcome and (expected := step.step.outcome.status) and expected.code != "OK":
            return f"Missing error {expected.code} {normalize_spaces(expected.text or '')[:100]!r}"
        return f"{step.method} unexpected status {code}"
    if field.startswith("header."):  # All RPCs share the header.
        return field
    return f"{'HTTP' if ' ' in step.method else step.method} {field}"
