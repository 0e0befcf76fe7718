"""Separate the findings that are newer than a baseline, so that the baseline keeps its exit status."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from ..additions import Addition
from ..baseline import Entry
from ..case_format.case import Case
from ..initial_revision import FIRST_WRITE
from ..kubernetes_versions import NEW_GUARANTEE_SUFFIX
from .accepted_differences import MARKERS, has_differences, is_old_baseline, step_names
from .runner import CaseResult
from .step_runner import StepResult


def missing_additions(entries: Collection[Entry]) -> set[Addition]:
    """Return the checks that did not exist when a baseline was written. An empty file has no known age."""
    missing = {addition for addition, marker in MARKERS.items() if entries and marker not in entries}
    if Addition.RESTARTS not in missing or not has_differences(entries):  # These baselines need no such marker.
        missing.discard(Addition.ALL_FIELDS)
    return missing | {Addition.SEQUENCES} if is_old_baseline(entries) else missing


def take_newer_findings(results: list[CaseResult], entries: Collection[Entry], is_managed: bool) -> list[CaseResult]:
    """Remove the findings that the version which wrote the baseline could not make, and return them by case.

    The differences that the baseline accepts must already have been removed.
    """
    missing, taken = missing_additions(entries), []
    for result in results:
        if not missing or result.same:
            continue
        newer = replace(result, steps=[], violations={}, error="", reproduction=[], stop_reason="")
        is_new_case = bool(_additions(result.case, is_managed) & missing)
        steps = result.compared_steps if is_new_case else _misjudged_steps(result, entries, missing)
        for step in steps:
            assert step.comparison is not None
            newer.steps.append(replace(step, comparison=replace(step.comparison)))
            step.comparison.differences = []
        for name in list(result.violations) if is_new_case else _newer_violations(result, missing):
            newer.violations[name] = result.violations.pop(name)
        if result.error and (is_new_case or (steps and steps[-1] is result.steps[-1] and steps[-1].follows_gap)):
            newer.error, result.error, result.ended_early = result.error, "", True
        if not newer.same:
            taken.append(newer)
    return taken


def _additions(case: Case, is_managed: bool) -> set[Addition]:
    found = {each for each in Addition if each.value in (case.headers.get("added"), case.kubernetes_since)}
    if case.group in ("generated", "concurrent"):
        found.add(Addition.SEQUENCES)
    if "dedicated" in case.needs and not is_managed:
        found.add(Addition.RESTARTS)
    return found


def _misjudged_steps(result: CaseResult, entries: Collection[Entry], missing: set[Addition]) -> list[StepResult]:
    """Return the steps whose real differences the baseline cannot have, because it has false ones instead.

    Earlier versions lost track of the revisions after a gap, and replaced short IDs inside keys and values.
    """
    if Addition.RESTARTS not in missing:
        return []
    own = [each for each in entries if each.where.startswith(f"{result.case.name}: ")]
    had_gap, names = any(each.field.endswith("revision") for each in own), step_names(result)
    rewritten = {each.where for each in own if result.has_short_ids}
    return [
        each for each in result.compared_steps if (had_gap and each.follows_gap) or names[each.step.line] in rewritten
    ]


def _newer_violations(result: CaseResult, missing: set[Addition]) -> list[str]:
    if result.found_without is None:
        return [FIRST_WRITE] * (FIRST_WRITE in result.violations and Addition.ALL_FIELDS in missing)
    if not missing & {Addition.NEW_KUBERNETES, Addition.ALL_FIELDS}:
        return []
    older = result.found_without(missing)
    # A violation loses the version's suffix if a repetition does not confirm the version.
    older |= {name.removesuffix(NEW_GUARANTEE_SUFFIX) for name in older} & result.unconfirmed
    if older.intersection(result.request_errors):
        older.add("error_free")
    return [name for name in result.violations if name not in older]
