"""Draw pyetcd's CPU time as a multiple of etcd's, with one pair of bars for each workload."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from html import escape

from tests.bench import table

WIDTH, LABELS, PARITY, TOP, ROW = 880, 390, 720, 72, 38
DOUBLING = 33  # pixels; on a logarithmic axis, a win and a loss by the same factor have the same length
TICKS = (1 / 256, 1 / 64, 1 / 16, 1 / 4, 1, 4, 16)
COLORS = {"ours": "#123c69", table.COMPILED: "#e08e2b"}


def _x(ratio: float) -> float:
    return round(PARITY + DOUBLING * math.log2(min(max(ratio, TICKS[0]), TICKS[-1])), 1)


def ratio_chart(lines: Sequence[table.Line]) -> str:
    """Return an SVG image of the workloads, from pyetcd's largest win to its largest loss."""
    bottom = TOP + ROW * len(lines)
    elements = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {bottom + 10}" width="{WIDTH}" '
        f'height="{bottom + 10}" font-family="sans-serif" font-size="14" fill="#222">',
        f'<rect width="{WIDTH}" height="{bottom + 10}" fill="white"/>',
        '<text x="12" y="24" font-weight="bold">CPU time of pyetcd, divided by that of etcd</text>',
        f'<text x="{PARITY - 10}" y="40" text-anchor="end">← pyetcd uses less</text>',
        f'<text x="{PARITY + 10}" y="40">pyetcd uses more →</text>',
    ]
    for number, (side, color) in enumerate(COLORS.items()):
        elements.append(f'<rect x="{12 + 100 * number}" y="38" width="12" height="12" fill="{color}"/>')
        elements.append(f'<text x="{30 + 100 * number}" y="49">{table.NAMES[side]}</text>')
    for tick in TICKS:
        label = f"{tick:g}" if tick >= 1 else f"1/{1 / tick:g}"
        elements.append(f'<path d="M{_x(tick)} {TOP - 4}V{bottom}" stroke="{"#222" if tick == 1 else "#e4e4e4"}"/>')
        elements.append(f'<text x="{_x(tick)}" y="{TOP - 10}" text-anchor="middle">{label}</text>')
    for number, line in enumerate(sorted(lines, key=lambda line: table.ratio(line.samples, line.field) or 0)):
        elements += _bars(line, TOP + ROW * number)
    return "\n".join([*elements, "</svg>\n"])


def _bars(line: table.Line, top: int) -> Iterator[str]:
    yield f'<text x="{LABELS}" y="{top + 19}" text-anchor="end">{escape(line.title.replace("`", ""))}</text>'
    for number, (side, color) in enumerate(COLORS.items()):
        ratio = table.ratio(line.samples, line.field, side)
        if ratio is not None:
            y = top + 7 + 15 * number
            position = 'dx="4"' if ratio > 1 else 'dx="-4" text-anchor="end"'
            yield f'<path d="M{PARITY} {y}H{_x(ratio)}" stroke="{color}" stroke-width="13"/>'
            yield f'<text x="{_x(ratio)}" y="{y + 5}" {position}>{table.figure(ratio)}</text>'
