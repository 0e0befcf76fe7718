"""Compares the histories of the two runs, and describes the differences."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from pyetcd.command_line.plurals import pluralize
from pyetcd.envtest.duplicates.counterparts import Pair, pair_families
from pyetcd.envtest.duplicates.history import Family, RunHistory, Total
from pyetcd.envtest.duplicates.rule import Creation, first_duplicate, first_stale_creation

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
        unnamed = creation.existing - len(self.siblings)
        lines = [
            f"Possible duplicates: {self.title}",
            *([f"Package: {family.package}"] if family.package != "." else []),
            f"Owner: {family.owner}",
            f"At once: {self.peak} with lag, {self.limit} without.",
            f"{creation.name} was created while {creation.existing} existed and the cache showed {creation.visible}:",
            *(f"  {creation.time - created:.2f} s after {name}" for name, created in self.siblings),
            *([f"  and after {unnamed} more"] if unnamed else []),
            f"If this is intended, pass --accept-prefix {shlex.quote(family.prefix)}",
        ]
        return "\n  ".join(lines)


def findings(baseline: RunHistory, lagged: RunHistory) -> Iterator[Finding]:
    pairs = pair_families(baseline, lagged)
    for family, peak, _ in lagged.families:
        if (pair := pairs.get(family)) is None or pair.is_reordered:
            continue
        # A limit from the wrong test can clear a real surplus, so the largest one is tried as well.
        limits = dict.fromkeys((pair.counterpart.peak, pair.limit, baseline.largest_peak(family)))
        candidates = [
            (limit, creation, _doubt(baseline, lagged, pair, limit))
            for limit in limits
            if limit < peak and (creation := first_duplicate(lagged.timeline(family), limit, can_clear=False))
        ]
        if candidates:
            limit, creation, doubt = min(candidates, key=lambda each: bool(each[2]))
            yield Finding(family, limit, peak, creation, lagged.siblings(family, creation, NAMED_SIBLINGS), doubt)


def _doubt(baseline: RunHistory, lagged: RunHistory, pair: Pair, limit: int) -> str:
    family, peak, size = pair.lagged
    if not first_duplicate(lagged.timeline(family), limit):
        return "One was created while the cache showed enough, as for a timer or a replacement."
    is_ordinary_peak = peak <= baseline.largest_peak(family)
    is_ordinary_size = size == pair.counterpart.size or baseline.has_similar(family, limit, size)
    if (is_ordinary_peak and is_ordinary_size) or (not family.owner_uid and baseline.always_has_size(family, size)):
        return "Both runs created the same number, so the lag may only have delayed their deletion."
    if peak <= pair.limit:
        return f"Another test had {pair.limit} without lag, and the tests may have run in another order."
    return ""


def stale_creations(lagged: RunHistory, found: Iterable[Finding]) -> Iterator[tuple[Family, Creation]]:
    """Yield each family's first creation from a stale cache, also if the family stayed within its limit."""
    surplus = {each.family: each.creation for each in found}
    for family, _, _ in lagged.families:
        if creation := surplus.get(family) or first_stale_creation(lagged.timeline(family)):
            yield family, creation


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
