"""Count the archived changes per time interval, for the bar chart in the web UI."""

from __future__ import annotations

from bisect import bisect_right
from contextlib import suppress
from itertools import pairwise

from ..errors import CorruptArchive
from ..file_names import ChangeFile
from ..key_index import index_name
from .archive_queries import ArchiveView

BARS = 240
READ_BYTES = 32 << 20
"""The most bytes to read from unindexed files. The changes of any further file are spread evenly over its period."""


def count_revisions(view: ArchiveView, since: int, until: int) -> list[int]:
    """Divide the period from ``since`` to ``until`` into equal intervals, and return the number of revisions in each.

    The constant BARS is the number of intervals. The counts are approximate. Change files that cover a short period are
    not read, and their counts are estimated from the revisions and times in their names.
    """
    counts, budget = [0] * BARS, READ_BYTES
    edges = [since + (until - since) * part // BARS for part in range(BARS + 1)]
    for file, first, last in view.segments:
        if not isinstance(file, ChangeFile) or file.until < since or file.since > until:
            continue
        start, end = (min(BARS - 1, max(0, bisect_right(edges, at) - 1)) for at in (file.since, file.until))
        duration, total = file.until - file.since, last - first + 1
        if duration * BARS <= until - since:
            counts[end] += total
            continue
        own_edges = edges[start : end + 2]
        before = [first - 1 + total * min(duration, max(0, edge - file.since)) // duration for edge in own_edges]
        budget -= 0 if index_name(file) in view.archive.sizes else view.archive.sizes[file.name]
        # Read a file only if it spans three or more intervals.
        if budget >= 0 and end - start > 1:
            with suppress(CorruptArchive):  # Selecting a time in this file shows the error.
                index = view.index(file)
                arrived = (bisect_right(index.timestamps, edge) for edge in own_edges)
                before = [index.revisions[count - 1] if count else first - 1 for count in arrived]
        # A change can arrive at the very start of a file's period, or after its end.
        if file.since >= since:
            before[0] = first - 1
        if file.until <= until:
            before[-1] = last
        for bar, (low, high) in enumerate(pairwise(before), start):
            counts[bar] += high - low
    return counts
