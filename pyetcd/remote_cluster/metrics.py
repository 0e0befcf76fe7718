"""Read single values from a member's Prometheus metrics, without parsing the thousands of other lines."""

from __future__ import annotations

from prometheus_client.parser import text_string_to_metric_families
from prometheus_client.samples import Sample


def samples(page: bytes | None, name: str) -> list[Sample]:
    """Return the samples of the metric ``name`` in a /metrics page. The result is empty if there are no valid ones."""
    starts = (f"{name} ".encode(), f"{name}{{".encode())
    lines = [line for line in (page or b"").splitlines(keepends=True) if line.startswith(starts)]
    try:
        return [each for family in text_string_to_metric_families(b"".join(lines).decode()) for each in family.samples]
    except ValueError:
        return []
