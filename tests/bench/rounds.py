"""Let the contestants of a benchmark take turns, so that a change in the machine's speed affects all of them."""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from itertools import pairwise, product
from statistics import median
from typing import NamedTuple, Self

from tests.bench.measure import cpu_seconds, settle
from tests.bench.tools import Load

REFERENCE, OURS, COMPILED = "etcd", "pyetcd", "mypyc"
SERVER_CPU = 0
type Commands = Mapping[str, Sequence[str]]
"""The command that starts each contestant's server."""
type Samples = dict[str, list[float]]
"""Each contestant's figures, in the order of the rounds."""
type Rows = Iterator[tuple[str, Samples]]


class Ratio(NamedTuple):
    """The median and the extremes of the ratios of single rounds."""

    median: float
    low: float
    high: float

    @classmethod
    def of(cls, ours: Sequence[float], theirs: Sequence[float]) -> Self:
        ratios = [mine / other for mine, other in zip(ours, theirs, strict=True)]
        return cls(median(ratios), min(ratios), max(ratios))

    def includes(self, value: float) -> bool:
        return self.low <= value <= self.high


def alternate(names: Collection[str], rounds: int, measure: Callable[[str], float]) -> Samples:
    samples: Samples = {name: [] for name in names}
    for _, name in product(range(rounds), names):
        samples[name].append(measure(name))
    return samples


def alternate_rows(names: Collection[str], rounds: int, measure: Callable[[str], Mapping[str, float]]) -> Rows:
    """Like ``alternate``, for a measurement with several titled figures."""
    rows: dict[str, Samples] = {}
    for _, name in product(range(rounds), names):
        for title, value in measure(name).items():
            rows.setdefault(title, {}).setdefault(name, []).append(value)
    return iter(rows.items())


def load_servers(
    pids: Mapping[str, Sequence[int]], rounds: int, run: Callable[[str, int], Load]
) -> tuple[Samples, dict[str, list[Load]]]:
    """Call ``run(name, round)`` in turns. Return the servers' CPU microseconds for each operation, and the results.

    A round lasts until the next round of the same server, so it includes the work that the server defers. The
    order is fixed, so that each round also includes the same amount of idle time.
    """
    clocks, loads = defaultdict(list), defaultdict(list)
    for number, name in product(range(rounds), pids):
        clocks[name].append(sum(map(cpu_seconds, pids[name])))
        loads[name].append(run(name, number))
    settle(*(pid for each in pids.values() for pid in each))
    cpu = {}
    for name in pids:
        spans = pairwise([*clocks[name], sum(map(cpu_seconds, pids[name]))])
        cpu[name] = [(end - start) / load.ops * 1e6 for (start, end), load in zip(spans, loads[name], strict=True)]
    return cpu, loads


def field(loads: Mapping[str, Sequence[Load]], name: str) -> Samples:
    return {side: [getattr(load, name) for load in each] for side, each in loads.items()}
