"""The samples of the aging test, the quantities that are computed from them, and the verdict.

Memory and disk usage rise and fall with compactions, flushes and snapshots. Every quantity is therefore computed over
whole steps, and the verdict compares whole tenths, which have the same steps.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Sequence
from statistics import fmean
from typing import NamedTuple, TypedDict

FULL_RUN = 10_000_000
TENTHS, STEPS_PER_TENTH = 10, 20
TOLERANCE = 0.10
MIB = 1 << 20


class Sample(TypedDict):
    """The resources of the member that is never restarted, after a number of writes. Sizes are in bytes."""

    writes: int
    memory: int
    disk: int
    wal: int
    descriptors: int


class Step(TypedDict):
    """The measurements from one compaction to the next. Times are in seconds."""

    writes: int
    seconds: float
    cpu: float
    load_cpu: float
    latencies: dict[str, int]
    """The number of writes, by 100 times the natural logarithm of their latency in microseconds."""
    counts: dict[str, int]
    problems: list[str]
    samples: list[Sample]


class Run(TypedDict):
    """The contents of a samples file."""

    writes: int
    server: str
    machine: str
    steps: list[Step]
    problems: list[str]
    verified: bool
    """True if the final check of the data has run."""


def p99(steps: Sequence[Step]) -> float:
    """Return the 99th percentile of the latencies of all writes in the steps, in milliseconds."""
    counts: Counter[str] = Counter()
    for step in steps:
        counts.update(step["latencies"])
    slower = counts.total() // 100
    for bucket in sorted(counts, key=int, reverse=True):
        slower -= counts[bucket]
        if slower < 0:
            return math.exp(int(bucket) / 100) / 1000
    raise ValueError("the steps have no latencies")


def _mean(value: Callable[[Sample], float]) -> Callable[[Sequence[Step]], float]:
    return lambda steps: fmean(value(sample) for step in steps for sample in step["samples"])


def _per_write(seconds: Callable[[Step], float]) -> Callable[[Sequence[Step]], float]:
    return lambda steps: 1e6 * sum(map(seconds, steps)) / sum(step["writes"] for step in steps)


class Quantity(NamedTuple):
    """A figure that can be computed for any sequence of steps."""

    name: str
    of: Callable[[Sequence[Step]], float]


JUDGED = (
    Quantity("Memory (MiB)", _mean(lambda sample: sample["memory"] / MIB)),
    Quantity("Disk (MiB)", _mean(lambda sample: sample["disk"] / MIB)),
    Quantity("File descriptors", _mean(lambda sample: sample["descriptors"])),
    Quantity("CPU per write (µs)", _per_write(lambda step: step["cpu"])),
    Quantity("p99 write latency (ms)", p99),
)
FOR_COMPARISON = (
    Quantity("Disk without the WAL (MiB)", _mean(lambda sample: (sample["disk"] - sample["wal"]) / MIB)),
    # The load generator does the same work in every tenth, so a change shows that the machine's speed has changed.
    Quantity("Load generator's CPU per write (µs)", _per_write(lambda step: step["load_cpu"])),
    Quantity("Writes per second", lambda steps: 1e6 / _per_write(lambda step: step["seconds"])(steps)),
)


def tenths(run: Run) -> list[list[Step]]:
    """Return the steps of each completed tenth."""
    steps = run["steps"]
    return [steps[end - STEPS_PER_TENTH : end] for end in range(STEPS_PER_TENTH, len(steps) + 1, STEPS_PER_TENTH)]


class Comparison(NamedTuple):
    """A quantity in the second tenth and in the last tenth. The first tenth fills the caches and the WAL."""

    second: float
    last: float

    @property
    def change(self) -> float:
        return self.last / self.second - 1

    @property
    def is_stable(self) -> bool:
        return self.change <= TOLERANCE


def compare(run: Run, quantity: Quantity) -> Comparison:
    parts = tenths(run)
    return Comparison(quantity.of(parts[1]), quantity.of(parts[TENTHS - 1]))


def broken_guarantees(run: Run) -> list[str]:
    """Return the problems that the run has recorded, such as lost writes and different hashes."""
    return [*(problem for step in run["steps"] for problem in step["problems"]), *run["problems"]]


def failures(run: Run) -> list[str]:
    """Return the reasons why the run has failed, or an empty list if the run has passed."""
    found = broken_guarantees(run)
    if len(tenths(run)) < TENTHS:
        return [*found, f"the run completed only {len(tenths(run))} of {TENTHS} tenths"]
    if not run["verified"]:
        found.append("the final check of the data did not finish")
    for quantity in JUDGED:
        result = compare(run, quantity)
        if not result.is_stable:
            found.append(
                f"{quantity.name} changed by {result.change:+.1%}, from {result.second:.1f} to {result.last:.1f}"
            )
    return found
