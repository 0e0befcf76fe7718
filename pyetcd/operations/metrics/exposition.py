"""Writes the Prometheus text format as etcd does.

The writer in prometheus_client cannot be used, because it appends ``_total`` to every counter name and adds samples for
creation times. Some of etcd's counters have no ``_total`` suffix, and etcd reports no creation times.
"""

from __future__ import annotations

from collections.abc import Iterable

from prometheus_client.utils import floatToGoString

from pyetcd.operations.metrics.metric import Metric


def render(metrics: Iterable[Metric]) -> bytes:
    """Return ``metrics`` in the Prometheus text format, omitting the metrics that have no samples.

    The metrics are sorted by name, and the samples of each metric are sorted by their labels.
    """
    lines: list[str] = []
    for metric in sorted(metrics, key=lambda metric: metric.name):
        if metric.values:
            lines.append(f"# HELP {metric.name} {metric.documentation}")
            lines.append(f"# TYPE {metric.name} {metric.type}")
            lines.extend(_lines(metric))
    return ("\n".join(lines) + "\n").encode()


def _lines(metric: Metric) -> list[str]:
    samples = zip(metric.series, metric.values, strict=True)
    lines = [f"{series.text} {number_text(value)}" if value else series.text + " 0" for series, value in samples]
    return lines if metric.type == "histogram" else sorted(lines)


def number_text(value: int | float) -> str:
    """Format a number as Go prints a float, such as ``12``, ``0.5`` or ``2.147483648e+09``."""
    if value.__class__ is int and -1_000_000 < value < 1_000_000:
        return str(value)
    return str(floatToGoString(value)).removesuffix(".0")  # type: ignore[no-untyped-call]
