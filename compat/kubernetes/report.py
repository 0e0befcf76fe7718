"""Write the ``make kubernetes`` report: results, measurements, versions, the machine, and how to repeat the run."""

from __future__ import annotations

import os
import platform
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from ..result_types import Cell, Row, Verdict

STORAGE = "kubernetes_storage"
HIGHER_IS_BETTER = ("/s", "%")
NEUTRAL = ("conflicts while counting", "acknowledged under kill -9", "kinds of error lines around kill -9")


METHOD = """
## Method

`make kubernetes` builds Kubernetes from the Go modules that `compat/kubernetes/go/go.mod` pins, and runs all parts. The
first build takes about half an hour on one core, and is cached in `~/.cache/pyetcd/compat`. To run one part, add
`KUBERNETES="--only script"`.

- `script` runs the steps in `compat/kubernetes` on a single node.
- `members` runs the same steps on a three-node cluster, and kills the leader. The API server has all three endpoints.
- `storage` runs the tests of k8s.io/apiserver for its etcd3 store, watch cache and storage factory. Only the file that
  starts their server is replaced (`compat/kubernetes/go/testserver`).

CPU times are the most reliable measurements, because elapsed times also depend on other load on the machine.
"""


@dataclass(frozen=True)
class RunConditions:
    """The conditions under which the measurements were taken. ``load`` is the system's load average before the run."""

    kubernetes: str
    official: str
    ours: str
    load: float


def render_markdown(rows: Sequence[Row], conditions: RunConditions) -> str:
    return "\n".join([*_head(conditions), *(line for row in rows for line in _section(row)), METHOD])


def _head(conditions: RunConditions) -> Iterator[str]:
    yield "# Kubernetes on pyetcd\n"
    yield "`make kubernetes` ran the same checks on upstream etcd and then on pyetcd, and wrote this report."
    yield "Both runs used the same machine, and each run had its own API server.\n"
    yield (
        f"- Kubernetes {conditions.kubernetes} (kube-apiserver, kube-controller-manager, kubectl), `EtcdRangeStream` "
        "enabled"
    )
    yield f"- etcd {conditions.official}; pyetcd emulating etcd {conditions.ours}, Python {platform.python_version()}"
    yield f"- {_processor()}, {os.cpu_count()} cores, {platform.system()} {platform.release()}; load average"
    yield f"  {conditions.load:.1f} before the run; {time.strftime('%Y-%m-%d', time.gmtime())}"


def _processor() -> str:
    try:
        lines = Path("/proc/cpuinfo").read_text().splitlines()
    except OSError:
        return platform.machine()
    return next((line.partition(":")[2].strip() for line in lines if line.startswith("model name")), platform.machine())


def _section(row: Row) -> Iterator[str]:
    yield f"\n## {row.title}\n"
    yield "| Feature | Lines compared | Result |"
    yield "| --- | ---: | --- |"
    for cell in row.cells:
        yield f"| {cell.feature} | {len(cell.ours)} | {_format_verdict(cell.verdict, cell.note)} |"
    yield from _differences(row)
    if row.client == STORAGE:
        yield from _outcomes(row)
    if row.measures:
        yield from _measurements(row)


def _format_verdict(verdict: Verdict, note: str) -> str:
    return f"{verdict.value}{f': {note}' if note else ''}"


def _differences(row: Row) -> Iterator[str]:
    """Yield a Markdown list of the test output lines that differ between etcd and pyetcd."""
    for cell in row.cells:
        if cell.verdict is Verdict.DIFFERENT:
            yield f"\n`{cell.feature}`:\n"
            yield from (f"- only etcd: `{line}`" for line in cell.official if line not in cell.ours)
            yield from (f"- only pyetcd: `{line}`" for line in cell.ours if line not in cell.official)


def _outcomes(row: Row) -> Iterator[str]:
    yield "\nTest results, including subtests:\n"
    yield "| Package | etcd | pyetcd |"
    yield "| --- | --- | --- |"
    for cell in row.cells:
        yield f"| {cell.feature} | {_count(cell.official)} | {_count(cell.ours)} |"


def _count(lines: Sequence[str]) -> str:
    counts: dict[str, int] = {}
    for line in lines:
        outcome = line.rpartition(" ")[2]
        counts[outcome] = counts.get(outcome, 0) + 1
    return ", ".join(f"{count} {outcome}" for outcome, count in sorted(counts.items()))


def _measurements(row: Row) -> Iterator[str]:
    yield "\n| Measurement | etcd | pyetcd | Ratio (above 1 favors pyetcd) |"
    yield "| --- | ---: | ---: | ---: |"
    for name, (official, ours) in row.measures.items():
        yield f"| {name} | {official:.4g} | {ours:.4g} | {_ratio(name, official, ours)} |"


def _ratio(name: str, official: float, ours: float) -> str:
    """Format the ratio between the measurements on upstream etcd (``official``) and on pyetcd (``ours``).

    A ratio above 1 means that pyetcd has the higher throughput or the shorter time. Return "" if either value is 0, or
    if ``name`` is a measurement for which neither higher nor lower is better.
    """
    if name in NEUTRAL or not official or not ours:
        return ""
    return f"{ours / official if name.endswith(HIGHER_IS_BETTER) else official / ours:.2f}"


def row_from_json(fields: dict[str, Any]) -> Row:
    """Rebuild a Row from the JSON form of ``dataclasses.asdict``."""
    cells = (
        Cell(**{**cell, "official": tuple(cell["official"]), "ours": tuple(cell["ours"])}) for cell in fields["cells"]
    )
    measures = {name: (official, ours) for name, (official, ours) in fields["measures"].items()}
    return Row(fields["client"], fields["title"], tuple(cells), measures, fields["seconds"])
