"""The part of docs/concepts/verification.md that a run of the suites writes: counts, and why cases fail."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping

from tests.upstream.checkout import RELEASE, SUITES
from tests.upstream.lists import Line, by_test, reason
from tests.upstream_tools import ROOT

PAGE = ROOT / "docs" / "concepts/verification.md"
UNASKED = "unasked"
"""of a case that official etcd was not run for"""
UNEXPLAINED = "**not looked into yet**"
Verdicts = Mapping[tuple[str, str], str]
"""what ours made of each case, by (suite, case): "pass", "fail", "skip" """


def table(selected: list[Line], left_out: list[Line], reasons: list[Line], ours: Verdicts) -> str:
    """The whole generated part."""
    return f"{counts(selected, left_out, ours)}\n\n{failing(selected, reasons, ours)}"


def counts(selected: list[Line], left_out: list[Line], ours: Verdicts) -> str:
    rows = [
        f"Suites of etcd {RELEASE}; a case is a test or sub-test without sub-tests of its own.",
        "",
        "| suite | cases | passed on official | passed on ours | left out |",
        "| --- | ---: | ---: | ---: | ---: |",
    ]
    for suite in SUITES:
        mine = [line for line in selected if line.suite == suite]
        asked = [line for line in mine if line.says != UNASKED]
        official = f"{sum(line.says == 'pass' for line in asked)} of {len(asked)}"
        passed = sum(ours.get((suite, line.case)) == "pass" for line in mine)
        absent_here = sum(line.suite == suite for line in left_out)
        rows.append(f"| `tests/{suite}` | {len(mine)} | {official} | {passed} | {absent_here or ''} |")
    return "\n".join(rows)


def failing(selected: list[Line], reasons: list[Line], ours: Verdicts) -> str:
    """One row per reason, with the tests whose cases fail for it."""
    failed = [line for line in selected if ours.get((line.suite, line.case)) != "pass"]
    if not failed:
        return "No case fails on ours."
    by_reason: dict[str, list[Line]] = {}
    for line in failed:
        by_reason.setdefault(reason(reasons, line.suite, line.case) or UNEXPLAINED, []).append(line)
    rows = ["| why cases fail on ours | which |", "| --- | --- |"]
    for why, lines in by_reason.items():
        rows.append(f"| {why} | {', '.join(_names(lines))} |")
    return "\n".join(rows)


def _names(lines: Iterable[Line]) -> Iterable[str]:
    """The tests, each with the number of its cases when they are several."""
    for (_, test), cases in by_test(lines).items():
        yield f"`{test}`" + (f" ({len(cases)})" if len(cases) > 1 else "")


def summary(ours: Verdicts) -> str:
    found = Counter(ours.values())
    return ", ".join(f"{number} {verdict}" for verdict, number in sorted(found.items()))
