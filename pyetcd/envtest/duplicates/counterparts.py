"""Pairs each family of the run with lag with the family that the same test created in the first run.

The proxy cannot see tests, so it pairs by names and order. Ginkgo shuffles its tests, and names can be random.
"""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from pyetcd.envtest.duplicates.history import Family, Measured, RunHistory
from pyetcd.envtest.duplicates.rule import first_stale_creation


class Pair(NamedTuple):
    """``counterpart`` has the same names and position. ``limit`` is its peak, unless another order of tests fits."""

    lagged: Measured
    counterpart: Measured
    limit: int
    has_unique_name: bool
    is_reordered: bool = False  # The family has the peak of another test, and another family has its counterpart's.


def pair_families(baseline: RunHistory, lagged: RunHistory) -> dict[Family, Pair]:
    """Pair the families of ``lagged``, except those whose resource and owner kind are not in ``baseline``."""
    before, after = baseline.families, lagged.families
    prefixes = {_group(each.family) for each in before} & {_group(each.family) for each in after}
    groups: dict[tuple[str, ...], tuple[list[Measured], list[Measured]]] = defaultdict(lambda: ([], []))
    for run, families in enumerate((before, after)):
        for each in families:
            group = _group(each.family)
            groups[group if group in prefixes else group[:-1]][run].append(each)  # The other prefixes may be random.
    paired = (_blame_stale_families(list(_pair_group(*runs, baseline)), lagged) for runs in groups.values())
    return {pair.lagged.family: pair for pairs in paired for pair in pairs}


def _blame_stale_families(pairs: list[Pair], lagged: RunHistory) -> list[Pair]:
    """If shuffled tests have the same peak, give the surplus to a family that had a creation from a stale cache."""
    stale: dict[int, list[int]] = defaultdict(list)  # the positions of families without a surplus, by their peak
    suspects: list[int] = []
    for position, pair in enumerate(pairs):
        has_surplus = pair.lagged.peak > pair.limit
        if not pair.has_unique_name and has_surplus != bool(first_stale_creation(lagged.timeline(pair.lagged.family))):
            (suspects if has_surplus else stale[pair.lagged.peak]).append(position)
    for position in suspects:
        if others := stale[pairs[position].lagged.peak]:
            suspect, other = pairs[position], pairs[others[-1]]
            pairs[position] = other._replace(lagged=suspect.lagged)
            pairs[others.pop()] = suspect._replace(lagged=other.lagged)
    return pairs


def _group(family: Family) -> tuple[str, ...]:
    return family.package, family.resource, family.owner_kind, family.prefix


def _pair_group(before: Sequence[Measured], after: Sequence[Measured], baseline: RunHistory) -> Iterator[Pair]:
    changed: list[tuple[Measured, Measured, bool]] = []
    spare_peaks: list[int] = []
    stems = Counter(_stem(each.family) for each in before)
    for earlier, later in _by_names(before, after):
        spare_peaks += (each.peak for each in earlier[len(later) :])
        largest = max(earlier, key=lambda each: each.peak, default=None)
        for position, each in enumerate(later):
            # A family without a counterpart can belong to a repetition of any of these tests.
            counterpart = earlier[position] if position < len(earlier) else largest
            counterpart = counterpart or Measured(each.family, baseline.largest_peak(each.family), 0)
            is_unique = len(earlier) == len(later) == stems[_stem(counterpart.family)] == 1
            if counterpart.peak == each.peak:
                yield Pair(each, counterpart, each.peak, is_unique)
            elif counterpart.peak:
                changed.append((each, counterpart, is_unique))

    # If any order of the tests explains all peaks, then pairing the largest with the largest does.
    changed.sort(key=lambda row: -row[0].peak)
    limits = sorted([*spare_peaks, *(counterpart.peak for _, counterpart, _ in changed)], reverse=True)
    peaks = {each.peak for each, _, _ in changed}
    has_smaller_family = any(each.peak < counterpart.peak for each, counterpart, _ in changed)
    for (each, counterpart, has_unique_name), limit in zip(changed, limits, strict=False):
        if has_unique_name and not has_smaller_family:  # Otherwise, the names may not identify the tests.
            yield Pair(each, counterpart, counterpart.peak, True)
        else:
            yield Pair(each, counterpart, limit, has_unique_name, limit == each.peak and counterpart.peak in peaks)


def _stem(family: Family) -> str:
    """Return the names without their digits, which can come from a counter that skips or shuffles with the tests."""
    return re.sub(r"\d+", "", f"{family.namespace}/{family.owner_name}")


def _by_names(before: Sequence[Measured], after: Sequence[Measured]) -> list[tuple[list[Measured], list[Measured]]]:
    """Group by the owner's name and the namespace. A name that only one run has may be random, and is ignored."""
    owners = {each.family.owner_name for each in before} & {each.family.owner_name for each in after}
    namespaces = {each.family.namespace for each in before} & {each.family.namespace for each in after}
    groups: dict[tuple[str, str], tuple[list[Measured], list[Measured]]] = defaultdict(lambda: ([], []))
    for run, families in enumerate((before, after)):
        for each in families:
            owner, namespace = each.family.owner_name, each.family.namespace
            groups[owner if owner in owners else "", namespace if namespace in namespaces else ""][run].append(each)
    return list(groups.values())
