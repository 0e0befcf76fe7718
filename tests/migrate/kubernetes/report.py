"""Format the results as a table, followed by the API server errors that the baseline phase did not have."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from tests.migrate.kubernetes.phases import Phase

HEADS = (
    "",
    "writes",
    "refused",
    "longest wait",
    "watches ended",
    "relists",
    "lists",
    "caches filled",
    "errors logged",
)


def report(rows: Sequence[Phase], reference: Phase) -> Iterator[str]:
    """Yield a Markdown table and one line for each anomaly. ``reference`` is the baseline phase."""
    yield f"| {' | '.join(HEADS)} |"
    yield f"| --- |{' ---: |' * (len(HEADS) - 1)}"
    yield from (f"| {row.name} | {' | '.join(map(str, figures(row)))} |" for row in rows)
    for row in rows:
        yield from (f"{row.name}: refused: {text}" for text in sorted(set(row.failed)))
        yield from (f"{row.name}: {name} listed" for name in row.server.lists)
        yield from (
            f"{row.name}: logged: {kind}" for kind in row.errors if row is reference or kind not in reference.errors
        )


def figures(row: Phase) -> tuple[object, ...]:
    """Return the values in the order of HEADS. The last value counts the distinct kinds of logged errors."""
    server = row.server
    waited = f"{row.longest_wait:.2f} s"
    seen = (row.writes, len(row.failed), waited, row.ended, row.listed)
    return (*seen, server.lists.total(), server.caches.total(), len(row.errors))
