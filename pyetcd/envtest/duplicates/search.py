"""Runs the suite twice, and decides the exit status."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from fnmatch import fnmatchcase

from pyetcd.command_line.plurals import pluralize
from pyetcd.envtest.duplicates.findings import findings, shortfalls
from pyetcd.envtest.duplicates.history import RunHistory
from pyetcd.envtest.run_directory import RunSettings
from pyetcd.envtest.single_run import COMMAND, finished_run, report

LONG_LAG_SECONDS = 3.0


def find_duplicates(command: Sequence[str], settings: RunSettings, accepted: Sequence[str]) -> int:
    """Return 1 for possible duplicates, or the status of a run that allows no comparison."""
    with ExitStack() as stack:
        report("Run 1 of 2 has no faults.")
        first = stack.enter_context(finished_run(command, replace(settings, lag=0.0, resources=[], lost_share=0.0)))
        if first.status:
            if not first.was_interrupted:
                report("The run without faults failed, so there is nothing to compare with. Make it pass first.")
            return first.status
        baseline = stack.enter_context(closing(RunHistory(first.directory)))
        if not (generated := sorted({resource for resource, _ in baseline.totals()})):
            report(
                "Skipped the second run, because the suite created nothing with generateName. "
                "Events and cluster-scoped objects do not count."
            )
            return 0

        settings = replace(settings, lag=settings.lag or LONG_LAG_SECONDS, resources=settings.resources or generated)
        report(f"Run 2 of 2 has {shlex.join(_lag_options(settings))}. Tests can time out in this run.")
        second = stack.enter_context(finished_run(command, settings))
        if second.was_interrupted or second.has_errors:
            report("The run with lag did not finish, so there is no result.")
            return second.status
        if second.status:
            report(f"The command exited with status {second.status} under the lag. That is not a finding.")
        has_findings = _report_result(baseline, stack.enter_context(closing(RunHistory(second.directory))), accepted)
        if not (has_findings or any(kind == "delayed" for kind, _, _ in second.directory.entries())):
            report("The result is incomplete, because no event was delayed. See the warning above.")
        if has_findings:
            report(f"To repeat the search, run: {_repeat_command(command, settings, accepted)}")
        return int(has_findings)


def _report_result(baseline: RunHistory, lagged: RunHistory, accepted: Sequence[str]) -> bool:
    count = 0
    for finding in findings(baseline, lagged):
        if any(fnmatchcase(finding.family.prefix, each) for each in accepted):
            report(f"Accepted by --accept-prefix: {finding.title}")
        elif finding.doubt:
            counts = f"{finding.peak} at once with lag, {finding.limit} without"
            report(f"Inconclusive: {finding.title} had {counts}. {finding.doubt}")
        else:
            count += 1
            report(finding.describe())
    found = f"{pluralize(count, 'set')} of possible duplicates" if count else "no duplicates to report"
    objects = sum(each.objects for each in lagged.totals().values())
    report(f"Found {found} among {pluralize(objects, 'object')} with generateName.")
    if missing := list(shortfalls(baseline, lagged)):
        heading = "The result is incomplete, because the run with lag created fewer objects:"
        advice = "If tests ended early, try a shorter --lag, fewer resources in --only, or longer timeouts."
        report("\n  ".join([heading, *missing, advice]))
    return count > 0


def _lag_options(settings: RunSettings) -> list[str]:
    return ["--lag", f"{settings.lag:g}s", "--only", ",".join(settings.resources)]


def _repeat_command(command: Sequence[str], settings: RunSettings, accepted: Sequence[str]) -> str:
    options = ["--find-duplicates", *_lag_options(settings), *(f"--accept-prefix={each}" for each in accepted)]
    if settings.lost_share:
        options += ["--lost-responses", str(settings.lost_share), "--seed", str(settings.seed)]
    if settings.controller_manager:
        options.append("--gc")
    return f"{COMMAND} {shlex.join([*options, '--', *command])}"
