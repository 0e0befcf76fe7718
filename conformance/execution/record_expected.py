"""Record etcd's responses in case files. A case is written only if a second run gives the same responses."""

from __future__ import annotations

import copy

from ..case_format.case import Case
from ..case_format.parse import parse_case
from ..case_format.write import render
from ..targets.target import Target
from .runner import CaseResult, run_case

RELEASE = "3.7.1"


def record(case: Case, target: Target) -> CaseResult:
    """Record a case, run it again to verify the recording, and write the case file. Return the second run's result.

    If the second run gives different responses, the file is not written, and the result lists the differences.
    """
    fresh = copy.deepcopy(case)
    for step in fresh.steps:
        step.outcome, step.captured = None, {}
    first = run_case(fresh, target, recording=True)
    if first.broken or first.skipped:
        return first
    text = render(fresh)
    again = run_case(parse_case(text, case.path, case.name), target)
    if again.same:
        case.path.write_text(text, encoding="utf-8")
    return again
