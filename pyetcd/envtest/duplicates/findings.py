"""Compares the histories of the two runs, and describes the differences."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from typing import NamedTuple

from pyetcd.command_line.plurals import pluralize
from pyetcd.envtest.duplicates.history import Family, RunHistory, Total
from pyetcd.envtest.duplicates.rule import Creation, first_duplicate, peak

NAMED_SIBLINGS = 5


class Finding(NamedTuple):
    family: Family
    limit: int
    peak: int
    creation: Creation
    siblings: list[tuple[str, float]]
    doubt: str  # why the family does not count as possible duplicates, if there is a reason

    @property
    def title(self) -> str:
        return f"{self.family.resource} {self.family.namespace}/{self.family.prefix}*"

    def describe(self) -> str:
        family, creation = self.family, self.creation
        owner = f"{family.owner_kind} {family.owner_name}" if family.owner_uid else "no controller owner"
        unnamed = creation.existing - len(self.siblings)
        lines = [
            f"Possible duplicates: {self.title}",
            *([f"Package: {family.package}"] if family.package != "." else []),
            f"Owner: {owner}",
            f"At once: {self.peak} with lag, {self.limit} without.",
            f"{creation.name} was created while {creation.existing} existed and the cache showed {creation.visible}:",
            *(f"  {creation.time - created:.2f} s after {name}" for name, created in self.siblings),
            *([f"  and after {unnamed} more"] if unnamed else []),
            f"If this is intended, pass --accept-prefix {shlex.quote(family.prefix)}",
        ]
        return "\n  ".join(lines)


def findings(baseline: RunHistory, lagged: RunHistory) -> Iterator[Finding]:
    for family in lagged.families():
        if (limit := baseline.limit(family)) and (
            creation := first_duplicate(lagged.timeline(family), limit, can_clear=False)
        ):
            siblings = lagged.siblings(family, creation, NAMED_SIBLINGS)
            doubt = ""
            if not first_duplicate(lagged.timeline(family), limit):
                doubt = "One was created while the cache showed enough, as for a timer or a replacement."
            elif not family.owner_uid and baseline.always_has_size(family, lagged.size(family)):
                doubt = "Both runs created the same number, so the lag may only have delayed their deletion."
            yield Finding(family, limit, peak(lagged.timeline(family)), creation, siblings, doubt)


def shortfalls(baseline: RunHistory, lagged: RunHistory) -> Iterator[str]:
    """Describe what the run with lag did not create."""
    totals = lagged.totals()
    for (resource, kind), before in baseline.totals().items():
        after = totals.get((resource, kind), Total())
        subject = f"{resource} of {kind} owners" if kind else resource
        if after.objects < before.objects:
            yield f"{subject}: {pluralize(after.objects, 'object')} with lag, {before.objects} without"
        elif after.families < before.families:  # One family's surplus can make up for the objects of another.
            yield f"{subject}: objects in only {after.families} of {before.families} families"
