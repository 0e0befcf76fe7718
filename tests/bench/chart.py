"""Draw pyetcd's CPU time as a multiple of etcd's, with one pair of bars for each workload."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from html import escape

from tests.bench import table
from tests.bench.rounds import COMPILED, OURS, Ratio

WIDTH, LABELS, PARITY, TOP, ROW = 880, 390, 720, 72, 38
DOUBLING = 33  # pixels; on a logarithmic axis, a win and a loss by the same factor have the same length
TICKS = (1 / 256, 1 / 64, 1 / 16, 1 / 4, 1, 4, 16)
COLORS = {OURS: "#123c69", COMPILED: "#e08e2b"}


def _x(ratio: float) -> float:
    return round(PARITY + DOUBLING * math.log2(min(max(ratio, TICKS[0]), TICKS[-1])), 1)


def ratio_chart(lines: Mapping[str, Mapping[str, Ratio]]) -> str:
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
        elements.append(f'<text x="{30 + 100 * number}" y="49">{side}</text>')
    for tick in TICKS:
        label = f"{tick:g}" if tick >= 1 else f"1/{1 / tick:g}"
        elements.append(f'<path d="M{_x(tick)} {TOP - 4}V{bottom}" stroke="{"#222" if tick == 1 else "#e4e4e4"}"/>')
        elements.append(f'<text x="{_x(tick)}" y="{TOP - 10}" text-anchor="middle">{label}</text>')
    for number, title in enumerate(sorted(lines, key=lambda title: lines[title][OURS])):
        elements += _bars(title, lines[title], TOP + ROW * number)
    return "\n".join([*elements, "</svg>\n"])


def _bars(title: str, ratios: Mapping[str, Ratio], top: int) -> Iterator[str]:
    """Draw each median as a bar, and its range as a thin line."""
    yield f'<text x="{LABELS}" y="{top + 19}" text-anchor="end">{escape(title)}</text>'
    for number, (side, ratio) in enumerate(ratios.items()):
        y = top + 7 + 15 * number
        end, position = (ratio.high, 'dx="4"') if ratio.median > 1 else (ratio.low, 'dx="-4" text-anchor="end"')
        label = "level" if ratio.includes(1) else table.figure(ratio.median)
        yield f'<path d="M{PARITY} {y}H{_x(ratio.median)}" stroke="{COLORS[side]}" stroke-width="13"/>'
        yield f'<path d="M{_x(ratio.low)} {y}H{_x(ratio.high)}" stroke="#999" stroke-width="2"/>'
        yield f'<text x="{_x(end)}" y="{y + 5}" {position}>{label}</text>'
