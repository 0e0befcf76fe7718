"""Format benchmark results as Markdown tables, and mark whether each goal is met."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from statistics import median
from typing import Any, NamedTuple

SIDES = ("official", "ours")
COMPILED = "compiled"  # the mypyc build of pyetcd
NAMES = {"official": "etcd", "ours": "pyetcd", COMPILED: "pyetcd (mypyc)"}
MIB = 1 << 20
Sample = Mapping[str, Any]


def median_value(samples: Sequence[Sample], field: str) -> float | None:
    values = [sample[field] for sample in samples if sample.get(field) is not None]
    return median(values) if values else None


def ratio(samples: Mapping[str, Sequence[Sample]], field: str, whose: str = SIDES[1]) -> float | None:
    official, ours = (median_value(samples.get(side, ()), field) for side in (SIDES[0], whose))
    return ours / official if ours is not None and official else None


def figure(value: float | None) -> str:
    """Format a number with about three significant digits. Large numbers keep all their integer digits."""
    if value is None:
        return "–"
    if value >= 100:
        return f"{value:,.0f}"
    if value >= 10:
        return f"{value:.1f}"
    return f"{value:.2f}" if value >= 0.1 else f"{value:.2g}"


def pair(samples: Mapping[str, Sequence[Sample]], field: str, scale: float = 1) -> str:
    """Format the medians for etcd and pyetcd, followed by the median for the mypyc build if it was measured."""
    sides = (*SIDES, COMPILED) if COMPILED in samples else SIDES
    values = [median_value(samples.get(side, ()), field) for side in sides]
    return " / ".join(figure(None if value is None else value * scale) for value in values)


def judged(value: float | None, goal: float | None, *, at_least: bool = False) -> str:
    """Format a ratio with its goal and whether the goal is met, such as `0.41 ≤ 0.6 ✓`."""
    if goal is None:
        return figure(value)
    sign = "≥" if at_least else "≤"
    if value is None:
        return f"– ({sign} {goal:g})"
    met = value >= goal if at_least else value <= goal
    return f"**{figure(value)}** {sign} {goal:g} {'✓' if met else '✗'}"


def grid(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    rule = ["---" if i == 0 else "---:" for i in range(len(head))]
    return "\n".join("| " + " | ".join(cells) + " |" for cells in (head, rule, *rows)) + "\n"


def work_table(rows: Mapping[str, Mapping[str, Any]]) -> str:
    head = (
        "Workload",
        "CPU per request (µs)",
        "Ratio",
        "Requests per second",
        "Ratio",
        "p50 (ms)",
        "p99 (ms)",
        "Anonymous memory (MiB)",
    )
    lines = []
    for row in rows.values():
        samples, goals = row["samples"], row["goals"]
        p50 = pair(samples, "p50")
        if goals["p50"] is not None:
            p50 += f", {judged(ratio(samples, 'p50'), goals['p50'])}"
        cpu_ratio = judged(ratio(samples, "cpu_us"), goals["cpu"])
        if COMPILED in samples:
            cpu_ratio += f" / {figure(ratio(samples, 'cpu_us', COMPILED))}"
        lines.append(
            (
                row["work"] + (f" (CPU per {row['unit']})" if row["unit"] != "call" else ""),
                pair(samples, "cpu_us"),
                cpu_ratio,
                pair(samples, "rate"),
                judged(ratio(samples, "rate"), goals["rate"], at_least=True),
                p50,
                pair(samples, "p99"),
                pair(samples, "memory", 1 / MIB),
            )
        )
    return grid(head, lines)


def other_cpu_usage(rows: Mapping[str, Mapping[str, Any]]) -> str:
    """Return the highest number of CPUs that other processes used during any workload."""
    found = (median_value(samples, "others") for row in rows.values() for samples in row["samples"].values())
    return figure(max((value for value in found if value is not None), default=None))


class Line(NamedTuple):
    """One row of a comparison: the median of ``field`` in each server's samples, multiplied by ``scale``."""

    title: str
    samples: Mapping[str, Sequence[Sample]]
    field: str
    scale: float = 1
    is_noisy: bool = False  # shows only one significant digit

    def cell(self, side: str) -> str:
        value = median_value(self.samples.get(side, ()), self.field)
        if self.is_noisy and value is not None:
            return f"{float(f'{value * self.scale:.1g}'):,g}"
        return figure(None if value is None else value * self.scale)


def comparison(heading: str, lines: Sequence[Line]) -> str:
    """Return a table with one column for each measured server, or an empty string if there are no samples."""
    sides = [side for side in NAMES if any(side in line.samples for line in lines)]
    rows = [(line.title, *map(line.cell, sides)) for line in lines]
    return grid((heading, *(NAMES[side] for side in sides)), rows) if sides else ""
