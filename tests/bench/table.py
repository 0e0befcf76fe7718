"""Format benchmark results as Markdown tables."""

from collections.abc import Mapping, Sequence
from statistics import mean, median, quantiles

from tests.bench.rounds import COMPILED, OURS, REFERENCE, Ratio, Samples

USUAL = "usual size"
"""The name of an interface's sample at its usual size. The other samples are from ten times that size."""


def figure(value: float | None) -> str:
    """Format a number with about three significant digits. Large numbers keep all their integer digits."""
    if value is None:
        return "–"
    if value >= 100:
        return f"{value:,.0f}"
    if value >= 10:
        return f"{value:.1f}"
    return f"{value:.2f}" if value >= 0.1 else f"{value:#.2g}"


def grid(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    rule = ["---" if i == 0 else "---:" for i in range(len(head))]
    return "\n".join("| " + " | ".join(cells) + " |" for cells in (head, rule, *rows)) + "\n"


def peer(samples: Samples) -> str:
    return next((name for name in samples if name not in (OURS, COMPILED, USUAL)), "")


def ratios(samples: Samples) -> dict[str, Ratio]:
    """Return the ratio of each build of pyetcd to the peer, if there is one."""
    theirs = samples.get(peer(samples))
    return {name: Ratio.of(samples[name], theirs) for name in (OURS, COMPILED) if theirs and name in samples}


def verdict(ratio: Ratio | None) -> str:
    if ratio is None:
        return "–"
    level = ", level" if ratio.includes(1) else ""
    return f"{figure(ratio.median)} ({figure(ratio.low)}–{figure(ratio.high)}){level}"


def servers(rows: Mapping[str, Samples]) -> str:
    builds = [name for name in (OURS, COMPILED) if any(name in samples for samples in rows.values())]
    lines = [
        (
            title,
            *(figure(mean(samples[name]) if name in samples else None) for name in (REFERENCE, OURS)),
            *(verdict(ratios(samples).get(name)) for name in builds),
        )
        for title, samples in rows.items()
    ]
    return grid(("Workload", REFERENCE, OURS, *("Ratio", "Ratio with mypyc")[: len(builds)]), lines)


def distributions(rows: Mapping[str, Samples]) -> str:
    lines = [
        (f"{title}: {name}", *map(figure, (min(values), *quantiles(values, method="inclusive"), max(values))))
        for title, samples in rows.items()
        for name, values in samples.items()
    ]
    return grid(("Write outage (ms)", "Shortest", "25%", "Median", "75%", "Longest"), lines)


def interfaces(rows: Mapping[str, Samples]) -> str:
    lines = [
        (
            title,
            *(figure(median(samples[name])) for name in (USUAL, OURS)),
            peer(samples) or "–",
            verdict(ratios(samples).get(OURS)),
        )
        for title, samples in rows.items()
    ]
    return grid(("Job and its usual size", "CPU time (s)", "At 10×", "Peer", "Ratio at 10×"), lines)
