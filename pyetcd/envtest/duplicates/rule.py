"""Tells duplicates from replicas, as described in docs/reference/envtest.md#how-duplicates-are-recognized."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable
from enum import IntEnum
from typing import NamedTuple

RECONCILE_SECONDS = 0.5
"""For this long after an event, a creation can still come from a reconciliation that read the cache before it."""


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
    largest = existing = 0
    for _, step, _ in timeline:
        existing += (step == Step.CREATED) - (step == Step.DELETED)
        largest = max(largest, existing)
    return largest


def first_stale_creation(timeline: Timeline) -> Creation | None:
    """Return the first creation at which the cache still lacked a member from an earlier reconciliation."""
    existing = visible = 0
    unseen: OrderedDict[str, float] = OrderedDict()
    for time, step, name in timeline:
        if step == Step.CREATED:
            if unseen and time - next(iter(unseen.values())) > RECONCILE_SECONDS:
                return Creation(name, time, existing, visible)
            unseen[name] = time
        else:
            unseen.pop(name, None)
        existing += (step == Step.CREATED) - (step == Step.DELETED)
        visible += (step == Step.SHOWN) - (step == Step.HIDDEN)
    return None


def first_duplicate(timeline: Timeline, limit: int, *, can_clear: bool = True) -> Creation | None:
    """Return the first creation that exceeded ``limit`` while the cache showed fewer members."""
    first = None
    existing = visible = 0
    caught_up = 0.0  # when the cache reached the limit
    for time, step, name in timeline:
        match step:
            case Step.CREATED:
                if can_clear and visible >= limit and time - caught_up > RECONCILE_SECONDS:
                    return None  # The creator exceeds the limit knowingly, for example on a timer.
                if first is None and visible < limit <= existing:
                    first = Creation(name, time, existing, visible)
                existing += 1
            case Step.DELETED:
                existing -= 1
            case Step.SHOWN:
                visible += 1
                if visible == limit:
                    caught_up = time
            case Step.HIDDEN:
                visible -= 1
    return first
