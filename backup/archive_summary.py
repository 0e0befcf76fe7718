"""Summarize the contents of an archive, as a table or as JSON."""

from __future__ import annotations

from typing import Any

from .archive import Archive
from .gaps import Gap, find_gaps
from .restorable_ranges import RestorableRange
from .time_format import ceil_to_second, format_time, format_utc_time
from .time_to_revision import end_of_leading_gap


def _ranges(archive: Archive) -> list[RestorableRange]:
    ranges = archive.catalog.restorable_ranges()
    if start := end_of_leading_gap(archive):
        ranges[0] = ranges[0]._replace(since=start)
    return ranges


def as_dict(archive: Archive) -> dict[str, Any]:
    """Return the summary for JSON output. Times are in UTC."""
    catalog = archive.catalog
    ranges = _ranges(archive)
    return {
        "bytes": sum(archive.sizes.values()),
        "safe_until": format_utc_time(ranges[-1].until) if ranges else None,
        "restorable": [_as_dict(each) for each in ranges],
        "gaps": [_as_dict(each) | {"cause": each.cause, "kind": each.kind.value} for each in find_gaps(catalog)],
        "snapshots": [
            {"revision": base.revision, "at": format_utc_time(base.timestamp), "bytes": archive.sizes[base.name]}
            for base in catalog.bases
        ],
    }


def _as_dict(span: RestorableRange | Gap) -> dict[str, Any]:
    revisions = {"first_revision": span.first, "last_revision": span.last} if span.last >= span.first else {}
    since, until = format_utc_time(ceil_to_second(span.since)), format_utc_time(span.until)
    return {"since": since, "until": until, **revisions, "timeline": span.timeline}


def as_text(archive: Archive) -> str:
    """Return a table of the restorable ranges and the gaps, in time order."""
    catalog = archive.catalog
    spans: list[RestorableRange | Gap] = [*_ranges(archive), *find_gaps(catalog)]
    has_timelines = len({span.timeline for span in spans}) > 1
    rows = [_row(span, has_timelines) for span in sorted(spans, key=_sort_key)]
    return "\n".join([_line("FROM", "UNTIL", ""), *rows])


def _sort_key(span: RestorableRange | Gap) -> tuple[int, int, bool]:
    """Return the sort key that puts restorable ranges and gaps in the order in which they were recorded.

    The order is by timeline number (see file_names.py), and then by start time.
    """
    is_gap = isinstance(span, Gap)
    # If the clock was set back, the resulting gap must come first in the new timeline. The gap's start time was read
    # from the old clock and is too late for that position, so the key uses 0 instead.
    return span.timeline, 0 if is_gap and span.until <= span.since and span.last < span.first else span.since, is_gap


def _row(span: RestorableRange | Gap, has_timelines: bool) -> str:
    if isinstance(span, Gap):
        what = f"gap: {span.cause}"
    else:
        what = f"revisions {span.first} to {span.last}" + (f" of timeline {span.timeline}" if has_timelines else "")
    return _line(format_time(ceil_to_second(span.since)), format_time(span.until), what)


def _line(since: str, until: str, what: str) -> str:
    return f"{since:<25}{until:<25}{what}".rstrip()
