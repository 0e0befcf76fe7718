"""Tells duplicates from replicas, as described in docs/guides/testing/envtest.md#how-duplicates-are-recognized."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import IntEnum
from typing import NamedTuple


class Step(IntEnum):
    """What happens to a member of a family. Simultaneous steps take effect in this order."""

    CREATED = 0
    DELETED = 1  # Its deletion was requested.
    SHOWN = 2  # The cache received ADDED.
    HIDDEN = 3  # The cache received DELETED.


Timeline = Iterable[tuple[float, Step, str]]
"""The time, the step and the member's name, in order of time. A member takes each step at most once."""


class Creation(NamedTuple):
    """``existing`` and ``visible`` count the family's other members at that time."""

    name: str
    time: float
    existing: int
    visible: int


def peak(timeline: Timeline) -> int:
    """Return the largest number of simultaneous members."""
    return max((each.existing + 1 for each in _creations(timeline)), default=0)


def first_duplicate(timeline: Timeline, limit: int) -> Creation | None:
    """Return the first creation that exceeded ``limit`` while the cache showed fewer members."""
    first = None
    for creation in _creations(timeline):
        if creation.visible >= limit:
            return None  # The creator exceeds the limit knowingly, for example on a timer.
        if first is None and creation.existing >= limit:
            first = creation
    return first


def _creations(timeline: Timeline) -> Iterator[Creation]:
    counts = dict.fromkeys(Step, 0)
    for time, step, name in timeline:
        if step == Step.CREATED:
            existing = counts[Step.CREATED] - counts[Step.DELETED]
            yield Creation(name, time, existing, counts[Step.SHOWN] - counts[Step.HIDDEN])
        counts[step] += 1
