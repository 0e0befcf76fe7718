"""Generate the chart and the tables of docs/concepts/benchmarks.md, and compare the results of two runs."""

from collections.abc import Iterator, Mapping
from pathlib import Path

from tests.bench import table
from tests.bench.chart import ratio_chart
from tests.bench.rounds import Ratio, Samples
from tests.doc_pages import rewrite

CHART = "../images/cpu-ratios.svg"
type Results = Mapping[str, Mapping[str, Samples]]
"""The samples by group, and then by title."""


def group_table(group: str, rows: Mapping[str, Samples]) -> str:
    return {"failover": table.distributions, "interfaces": table.interfaces}.get(group, table.servers)(rows)


def publish(machine: str, results: Results, page: Path) -> None:
    rewrite(page, "make bench (machine)", machine)
    for group, rows in results.items():
        rewrite(page, f"make bench ({group})", group_table(group, rows))
    cpu_rows = {**results["requests"], **results["history"]}
    chart = {title.rpartition(" (")[0]: table.ratios(each) for title, each in cpu_rows.items() if "p99" not in title}
    (page.parent / CHART).write_text(ratio_chart(chart))


def _pairs(earlier: Results, later: Results) -> Iterator[tuple[str, Ratio, Ratio]]:
    for group, rows in later.items():
        for title, samples in rows.items():
            old, new = table.ratios(earlier.get(group, {}).get(title, {})), table.ratios(samples)
            for build in sorted(old.keys() & new.keys()):
                yield f"{group}: {title}, {build}", old[build], new[build]


def agreement(earlier: Results, later: Results) -> str:
    """Count the ratios whose median lies in the range of the other run, in both directions, and list the others."""
    pairs = list(_pairs(earlier, later))
    others = [
        (title, table.verdict(old), table.verdict(new))
        for title, old, new in pairs
        if not (old.includes(new.median) and new.includes(old.median))
    ]
    apart = sum(old.high < new.low or new.high < old.low for _, old, new in pairs)
    summary = (
        f"For {len(pairs) - len(others)} of {len(pairs)} ratios, each median lies in the range of the other run. "
        f"The ranges of {apart} do not overlap.\n"
    )
    return summary + (table.grid(("Workload", "Earlier run", "This run"), others) if others else "")
