"""Generate the section of docs/concepts/verification.md with the counts of passed cases and the failure reasons."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping

from pyetcd.version import PYETCD_VERSION
from tests.upstream.checkout import RELEASE, SUITES
from tests.upstream.lists import Line, by_test, reason
from tests.upstream_tools import ROOT

PAGE = ROOT / "docs" / "concepts/verification.md"
UNASKED = "unasked"
"""The result in selected.txt for a case that was not run on upstream etcd."""
UNEXPLAINED = "**Not yet investigated**"
FAILS_ON_ETCD = "The test limits latency under load, and etcd also failed it in this run."
RETRIED = "pass after a failure"
PASSES = ("pass", RETRIED)
Verdicts = Mapping[tuple[str, str], str]
"""The result of each case on pyetcd, by (suite, case). A result is "pass", "fail", "skip" or RETRIED."""


def table(selected: list[Line], left_out: list[Line], reasons: list[Line], ours: Verdicts) -> str:
    """Return the entire generated section."""
    return f"{counts(selected, left_out, ours)}\n\n{failing(selected, reasons, ours)}"


def second_attempts(selected: list[Line], ours: Verdicts) -> list[str]:
    retried = [line for line in selected if ours.get((line.suite, line.case)) == RETRIED]
    return [f"These tests passed only after a failed attempt: {', '.join(_names(retried))}."] if retried else []


def unexpected(reasons: list[Line], ours: Verdicts) -> list[str]:
    """Return a message for each case whose result contradicts ``reasons``."""
    messages = []
    for (suite, case), verdict in sorted(ours.items()):
        if reason(reasons, suite, case):
            if verdict != "fail":
                messages.append(f"{suite} {case}: expected fail, got {verdict}. Update tests/upstream/reasons.txt.")
        elif verdict not in PASSES:
            messages.append(f"{suite} {case}: expected pass, got {verdict}. See the logs in build/upstream.")
    return messages


def counts(selected: list[Line], left_out: list[Line], ours: Verdicts) -> str:
    rows = [
        f"These are the suites of etcd {RELEASE}, run on pyetcd {PYETCD_VERSION}. A case is a test without subtests.",
        "",
        "| Suite | Cases | Passed on etcd | Passed on pyetcd | Skipped |",
        "| --- | ---: | ---: | ---: | ---: |",
    ]
    for suite in SUITES:
        mine = [line for line in selected if line.suite == suite]
        asked = [line for line in mine if line.says != UNASKED]
        official = f"{sum(line.says == 'pass' for line in asked)} of {len(asked)}"
        passed = sum(ours.get((suite, line.case)) in PASSES for line in mine)
        absent_here = sum(line.suite == suite for line in left_out)
        rows.append(f"| `tests/{suite}` | {len(mine)} | {official} | {passed} | {absent_here or ''} |")
    return "\n".join(rows)


def failing(selected: list[Line], reasons: list[Line], ours: Verdicts) -> str:
    """Return a table with one row per reason, which lists the tests that fail for that reason."""
    failed = [line for line in selected if ours.get((line.suite, line.case)) not in PASSES]
    if not failed:
        return "No case fails on pyetcd."
    by_reason: dict[str, list[Line]] = {}
    for line in failed:
        by_reason.setdefault(reason(reasons, line.suite, line.case) or UNEXPLAINED, []).append(line)
    rows = ["| Reason for the failure on pyetcd | Tests |", "| --- | --- |"]
    for why, lines in by_reason.items():
        rows.append(f"| {why} | {', '.join(_names(lines))} |")
    return "\n".join(rows)


def _names(lines: Iterable[Line]) -> Iterable[str]:
    """Yield the name of each test, with the number of its cases if there is more than one."""
    for (_, test), cases in by_test(lines).items():
        yield f"`{test}`" + (f" ({len(cases)})" if len(cases) > 1 else "")


def summary(ours: Verdicts) -> str:
    found = Counter(ours.values())
    return ", ".join(f"{number} {verdict}" for verdict, number in sorted(found.items()))
