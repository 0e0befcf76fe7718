"""Record etcd's responses in test case files.

Each test case runs twice. Its file is updated only if both runs get the same responses.
"""

from __future__ import annotations

import copy

from ..case_format.case import Case
from ..case_format.parse import parse_case
from ..case_format.write import render
from ..targets.target import Target
from .runner import CaseResult, run_case

RELEASE = "3.7.1"


def record(case: Case, target: Target) -> CaseResult:
    """Run a test case on ``target``, and save the responses in the case's file as the expected responses.

    The function runs the case a second time, and writes the file only if the responses are the same. Return the result
    of the second run. If the first run was skipped or could not finish, return its result instead.
    """
    fresh = copy.deepcopy(case)
    for step in fresh.steps:
        step.outcome, step.captured = None, {}
    first = run_case(fresh, target, recording=True)
    if first.error or first.skip_reason:
        return first
    text = render(fresh)
    again = run_case(parse_case(text, case.path, case.name), target)
    if again.same:
        case.path.write_text(text, encoding="utf-8")
    return again
