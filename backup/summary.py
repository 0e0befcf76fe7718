"""Summarize the contents of an archive, as a table or as JSON."""

from __future__ import annotations

from typing import Any

from .archive import Archive
from .timeline import Gap, RestorableRange
from .times import format_time, format_utc_time, next_second


def as_dict(archive: Archive) -> dict[str, Any]:
    """Return the summary for JSON output. Times are in UTC."""
    timeline = archive.timeline
    ranges = timeline.restorable_ranges()
    return {
        "bytes": sum(archive.sizes.values()),
        "safe_until": format_utc_time(ranges[-1].until) if ranges else None,
        "restorable": [_as_dict(each) for each in ranges],
        "gaps": [_as_dict(each) | {"cause": each.cause} for each in timeline.gaps()],
        "snapshots": [
            {"revision": base.revision, "at": format_utc_time(base.moment), "bytes": archive.sizes[base.name]}
            for base in timeline.bases
        ],
    }


def _as_dict(span: RestorableRange | Gap) -> dict[str, Any]:
    times = {"since": format_utc_time(next_second(span.since)), "until": format_utc_time(span.until)}
    return {**times, "first_revision": span.first, "last_revision": span.last} if span.last >= span.first else times


def as_text(archive: Archive) -> str:
    """Return a table of the restorable ranges and the gaps, in time order."""
    timeline = archive.timeline
    spans: list[RestorableRange | Gap] = [*timeline.restorable_ranges(), *timeline.gaps()]
    rows = [_row(span) for span in sorted(spans, key=lambda span: (span.since, isinstance(span, Gap)))]
    return "\n".join([_line("FROM", "UNTIL", ""), *rows])


def _row(span: RestorableRange | Gap) -> str:
    what = f"gap: {span.cause}" if isinstance(span, Gap) else f"revisions {span.first} to {span.last}"
    return _line(format_time(next_second(span.since)), format_time(span.until), what)


def _line(since: str, until: str, what: str) -> str:
    return f"{since:<25}{until:<25}{what}".rstrip()
