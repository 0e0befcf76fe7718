"""A case with a difference is run again only if the machine stalled during the case."""

from __future__ import annotations

from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest
from pyetcd.conformance.case_format.case import Case
from pyetcd.conformance.execution import runner
from pyetcd.conformance.execution.runner import CaseResult

CASE = Case(Path("c"), "c", "", {}, [], [])


@pytest.mark.parametrize(
    ("outcomes", "late", "played"),
    [
        (["", "never played"], 3.0, 1),
        (["the lease is gone", "", "never played"], 3.0, 2),
        (["a difference", "never played"], 0.1, 1),
        (["a difference"] * 9, 3.0, runner.MAX_ATTEMPTS),
    ],
)
def test_failed_case_is_rerun_only_if_the_machine_froze_while_the_case_ran(
    monkeypatch: pytest.MonkeyPatch, outcomes: list[str], late: float, played: int
) -> None:
    results = [CaseResult(CASE, error=broken) for broken in outcomes]
    left = iter(results)
    monkeypatch.setattr(runner, "_run_once", lambda *_: next(left))
    monkeypatch.setattr(runner, "StallDetector", lambda: nullcontext(SimpleNamespace(max_delay=late)))
    assert runner.run_case(CASE, cast(Any, SimpleNamespace())) is results[played - 1]
