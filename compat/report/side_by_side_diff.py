"""Align the output of a client on etcd with its output on pyetcd, for a side-by-side comparison."""

from __future__ import annotations

from difflib import SequenceMatcher

from ..result_types import Cell


def side_by_side(cell: Cell) -> list[tuple[str | None, str | None]]:
    """Align a client's output on etcd with its output on pyetcd, and return (etcd line, pyetcd line) pairs.

    If a line has no counterpart in the other output, the other half of its pair is None.
    """
    pairs: list[tuple[str | None, str | None]] = []
    for tag, a, b, c, d in SequenceMatcher(None, cell.official, cell.ours, autojunk=False).get_opcodes():
        if tag == "equal":
            pairs += [(line, line) for line in cell.official[a:b]]
            continue
        left, right = cell.official[a:b], cell.ours[c:d]
        for at in range(max(len(left), len(right))):
            pairs.append((left[at] if at < len(left) else None, right[at] if at < len(right) else None))
    return pairs


def differing(cell: Cell) -> list[tuple[str | None, str | None]]:
    return [pair for pair in side_by_side(cell) if pair[0] != pair[1]]
