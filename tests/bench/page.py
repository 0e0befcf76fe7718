"""Generate the chart and the single-node tables of docs/concepts/benchmarks.md from saved results."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from tests.bench import large_database, million_keys
from tests.bench.chart import ratio_chart
from tests.bench.table import MIB, Line, comparison
from tests.doc_pages import rewrite

CHART = "../images/cpu-ratios.svg"
REQUESTS = {
    "put-100": "Put",
    "put-1": "Put from a single client",
    "range-l": "Linearizable read",
    "txn-k8s": "Kubernetes transaction",
    "lease-keep-alive": "Lease renewal",
    "watch-fan-out": "Watch event, with 1,000 watchers of one key",
    "list-1000": "List of 1,000 keys",
    "limit-500": "First 500 of a million keys",
}
"""The page's titles for the workloads of loads.py that it shows. `make bench` prints all workloads."""
SIZES = (
    ("Memory after a restart (MiB)", "memory", 1 / MIB),
    ("Memory after a restart with a 32 MiB value cache (MiB)", "small_cache_memory", 1 / MIB),
    ("RSS after a restart, including file pages (MiB)", "rss_restarted", 1 / MIB),
    ("Time to restart (s)", "restart_seconds", 1),
)


def _requests(results: dict[str, Any], field: str) -> list[Line]:
    rows = results["rows"]
    return [Line(title, rows[name]["samples"], field) for name, title in REQUESTS.items() if name in rows]


def _operations(results: dict[str, Any]) -> list[Line]:
    samples = results["everyday"]
    titles = dict.fromkeys(title for runs in samples.values() for run in runs for title in run)
    return [Line(title, samples, title, 1000) for title in titles]


def _once(by_side: dict[str, Any]) -> dict[str, list[Any]]:
    return {side: [sample] for side, sample in by_side.items()}


def sections(results: dict[str, Any]) -> dict[str, str]:
    """Return the Markdown of each section that has results."""
    stalls = [Line(title, results["latency"], name, is_noisy=True) for name, title, _ in million_keys.STALLS]
    tables = {
        "requests": [comparison("CPU time per request (µs)", _requests(results, "cpu_us"))],
        "operations": [comparison("CPU time of the workload (ms)", _operations(results))],
        "latency": [comparison("p99 latency (ms), by concurrent operation", stalls)],
        "sizes": [
            comparison(
                "A million values of 256 bytes", [Line(title, _once(results["sizes"]), *rest) for title, *rest in SIZES]
            )
        ],
        "large": [
            comparison(size, [Line(title, _once(found), name) for name, title in large_database.MEASUREMENTS.items()])
            for size, found in results["large"].items()
        ],
    }
    return {name: "\n".join(filter(None, parts)) for name, parts in tables.items() if any(parts)}


def publish(results: dict[str, Any], page: Path) -> None:
    for name, text in {"machine": results["machine"], **sections(results)}.items():
        if name != "large":  # A normal run omits this group, so its figures would become outdated.
            rewrite(page, f"make bench ({name})", text)
    chart = page.parent / CHART
    chart.parent.mkdir(exist_ok=True)
    chart.write_text(ratio_chart(_requests(results, "cpu_us") + _operations(results)))
