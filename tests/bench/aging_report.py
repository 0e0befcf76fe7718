"""The progress lines, the table and the plots of the aging test."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterator
from html import escape
from pathlib import Path

from tests.bench.aging_verdict import (
    FOR_COMPARISON,
    JUDGED,
    STEPS_PER_TENTH,
    TENTHS,
    TOLERANCE,
    Quantity,
    Run,
    broken_guarantees,
    compare,
    tenths,
)
from tests.bench.table import figure, grid

WIDTH, LEFT, RIGHT = 760, 56, 740
PANEL, ABOVE, HEIGHT = 150, 30, 100  # the height of a panel, of its title and of its plot area


def progress(run: Run) -> str:
    """Describe the latest completed tenth in one line."""
    parts = tenths(run)
    values = "; ".join(f"{each.name} {figure(each.of(parts[-1]))}" for each in (*JUDGED, *FOR_COMPARISON))
    return f"Tenth {len(parts)} of {TENTHS} took {sum(step['seconds'] for step in parts[-1]):.0f} s: {values}"


def summary(run: Run) -> str:
    """Return the results of a completed run as Markdown."""
    counts: Counter[str] = Counter()
    for step in run["steps"]:
        counts.update(step["counts"])
    rows = []
    for quantity in (*JUDGED, *FOR_COMPARISON):
        result = compare(run, quantity)
        verdict = "Not judged" if quantity not in JUDGED else "Yes" if result.is_stable else "**No**"
        rows.append((quantity.name, figure(result.second), figure(result.last), f"{result.change:+.1%}", verdict))
    if problems := broken_guarantees(run):
        outcome = f"**The run failed its checks.** The first problem was: {problems[0]}"
    elif run["verified"]:
        outcome = "No acknowledged write was lost, the watch missed no revision, and the members' hashes agreed."
    else:
        outcome = "**The final check of the data did not finish.**"
    return (
        f"Server: {run['server']}. Machine: {run['machine']}.\n\n"
        f"The run sent {run['writes']:,} writes in {sum(step['seconds'] for step in run['steps']) / 60:.0f} minutes. "
        f"It had {counts['compactions']:,} compactions, {counts['leases']:,} leases, {counts['watches']:,} watches,\n"
        f"{counts['transfer_leadership']} leadership transfers, {counts['crash']} leader crashes and "
        f"{counts['replace']} member replacements. Clients repeated {counts['retries']:,} failed requests.\n"
        f"{outcome}\n\n"
    ) + grid(("Measurement", "Second tenth", "Last tenth", "Change", f"Grew by at most {TOLERANCE:.0%}"), rows)


def plot(run: Run) -> str:
    """Return an SVG image with one panel for each judged quantity."""
    height = PANEL * len(JUDGED) + 40
    legend = "Millions of writes. Thin line: each step. Thick lines: each tenth. Shaded: the tenths that are compared."
    elements = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" height="{height}" '
        'font-family="sans-serif" font-size="12" fill="#222">',
        f'<rect width="{WIDTH}" height="{height}" fill="white"/>',
        *(element for row, quantity in enumerate(JUDGED) for element in _panel(run, quantity, row * PANEL + ABOVE)),
        f'<text x="{(LEFT + RIGHT) / 2}" y="{height - 16}" text-anchor="middle">{legend}</text>',
        "</svg>\n",
    ]
    return "\n".join(elements)


def _panel(run: Run, quantity: Quantity, top: int) -> Iterator[str]:
    values = [quantity.of([step]) for step in run["steps"]]
    ceiling = _round_up(max(values, default=1))
    tenth_width = (RIGHT - LEFT) / TENTHS

    def x(tenth: float) -> str:
        return f"{LEFT + tenth * tenth_width:.1f}"

    def y(value: float) -> str:
        return f"{top + HEIGHT * (1 - value / ceiling):.1f}"

    yield f'<text x="{LEFT}" y="{top - 9}" font-weight="bold">{escape(quantity.name)}</text>'
    for tenth in (1, TENTHS - 1):
        yield f'<rect x="{x(tenth)}" y="{top}" width="{tenth_width}" height="{HEIGHT}" fill="#fdf0d5"/>'
    for value in (0, ceiling / 2, ceiling):
        yield f'<path d="M{LEFT} {y(value)}H{RIGHT}" stroke="#ccc"/>'
        yield f'<text x="{LEFT - 6}" y="{y(value)}" dy="4" text-anchor="end">{value:,g}</text>'
    for tenth in range(TENTHS + 1):
        millions = run["writes"] * tenth / TENTHS / 1e6
        yield f'<text x="{x(tenth)}" y="{top + HEIGHT + 15}" text-anchor="middle">{millions:g}</text>'
    points = " ".join(f"{x((step + 0.5) / STEPS_PER_TENTH)},{y(value)}" for step, value in enumerate(values))
    yield f'<polyline points="{points}" fill="none" stroke="#7aa6d2"/>'
    for tenth, steps in enumerate(tenths(run)):
        yield f'<path d="M{x(tenth)} {y(quantity.of(steps))}H{x(tenth + 1)}" stroke="#123c69" stroke-width="2.5"/>'


def _round_up(value: float) -> float:
    """Return a round number for the top of an axis."""
    unit = 10.0 ** math.floor(math.log10(value))
    return next(factor * unit for factor in (1, 1.5, 2, 3, 4, 5, 6, 8, 10) if factor * unit >= value)


def publish(run: Run, image: Path) -> str:
    """Write the plots to ``image``, and return the text to print."""
    image.write_text(plot(run))
    if len(tenths(run)) < TENTHS:
        return f"The plots are in {image}."
    return f"\n{summary(run)}\nThe plots are in {image}."
