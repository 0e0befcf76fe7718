"""Measure how long each fault keeps clients from writing."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise
from statistics import median

from ..stress.history import Operation


@dataclass
class InjectedFault:
    """A record of one injected fault.

    Attributes:
        was_leader: Whether the affected member was the leader.
        was_healthy: Whether all members were healthy before the fault. If so, only this fault can have caused an
            outage.
    """

    fault: str
    was_leader: bool
    was_healthy: bool
    began: float
    ended: float = 0.0


class Outages:
    """Tracks the longest write outage for each kind of fault that was injected into a healthy cluster.

    An outage is an interval in which no put was acknowledged.
    """

    def __init__(self) -> None:
        self._gaps: dict[str, list[float]] = defaultdict(list)

    def record(self, injections: list[InjectedFault], history: list[Operation]) -> None:
        writes = sorted(one.end for one in history if one.kind == "put" and one.result)
        for injection in injections:
            if injection.was_healthy and injection.ended:
                self._gaps[injection.fault + " (leader)" * injection.was_leader].append(_longest_gap(injection, writes))

    def lines(self) -> Iterator[str]:
        for fault, gaps in sorted(self._gaps.items()):
            yield f"{fault:40} {len(gaps):4} times, median {median(gaps):5.2f} s, maximum {max(gaps):5.2f} s"


def _longest_gap(injection: InjectedFault, writes: list[float]) -> float:
    during = [write for write in writes if injection.began < write < injection.ended]
    after = next((write for write in writes if write >= injection.ended), injection.ended)
    return max(late - early for early, late in pairwise([injection.began, *during, after]))
