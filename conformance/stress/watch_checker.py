"""Check the nine watch guarantees (docs/protocol/watch.md#delivery-guarantees) against the store's history."""

from __future__ import annotations

from dataclasses import replace

from .history import ObservedEvent, Pair, WatchHistory

Log = dict[int, tuple[ObservedEvent, ...]]
"""The changes by revision, in order of sub-revision."""

GUARANTEES = (
    "ordered",
    "unique",
    "atomic",
    "reliable",
    "resumable",
    "bookmarkable",
    "filtered",
    "prev_kv",
    "is_create",
)


def check_watch(watched: WatchHistory, log: Log, last: int, compacted: int = 0) -> dict[str, str]:
    """Check one watcher's responses, and return a description of each violation, keyed by the guarantee's name.

    Args:
        watched: What the watcher requested and received.
        log: The store's events, by revision.
        last: The revision up to which the watcher must have received all events.
        compacted: The revision of the latest compaction. Events at or below this revision may lack ``prev_kv``.
    """
    broken: dict[str, str] = {}
    events = [event for report in watched.reports for event in report.events]
    _order(watched, broken)
    _batches(watched, broken)
    # a failed write may apply late
    known = [event for event in events if event.revision <= last or event.revision in log]
    _content(watched, known, log, compacted, broken)
    _gaps(watched, events, log, last, broken)
    return broken


def _order(watched: WatchHistory, broken: dict[str, str]) -> None:
    """Check the three watch guarantees that concern the order of events.

    Revisions must never decrease ("ordered"). A response must not repeat the last revision of an earlier response
    ("unique"). No event may arrive after a progress response that already covered its revision ("bookmarkable").
    """
    newest, promised = 0, 0
    for report in watched.reports:
        if report.promise:
            promised = max(promised, report.revision)
            continue
        first, last = report.events[0].revision, report.events[-1].revision
        revisions = [event.revision for event in report.events]
        if first < newest or revisions != sorted(revisions):
            broken.setdefault("ordered", f"revision {first} arrived out of order; the latest revision was {newest}")
        if first == newest:
            broken.setdefault("unique", f"revision {first} arrived twice")
        if first <= promised:
            broken.setdefault(
                "bookmarkable", f"revision {first} arrived late, after a progress notification for revision {promised}"
            )
        newest = max(newest, last)


def _batches(watched: WatchHistory, broken: dict[str, str]) -> None:
    """Check that no event appears twice in one response."""
    for report in watched.reports:
        pairs = [(event.revision, event.key, event.deleted) for event in report.events]
        if len(set(pairs)) != len(pairs):
            broken.setdefault(
                "unique", f"an event appears twice in the response that starts at revision {report.events[0].revision}"
            )


def _content(
    watched: WatchHistory, events: list[ObservedEvent], log: Log, compacted: int, broken: dict[str, str]
) -> None:
    """Check that the watcher received only the events that it requested, and that the events match the store's history.

    These checks cover the guarantees "filtered", "prev_kv" and "is_create".
    """
    for event in events:
        if not watched.wants(event):
            broken.setdefault("filtered", f"{event} was delivered but not requested")
        expected = next((one for one in log.get(event.revision, ()) if one.key == event.key), None)
        if expected is None or expected.deleted != event.deleted or expected.pair != event.pair:
            broken.setdefault("reliable", f"{event} does not match the store's history")
            continue
        forgotten = event.before is None and event.revision <= compacted
        if event.before != (expected.before if watched.prev_kv else None) and not forgotten:
            broken.setdefault("prev_kv", f"{event} has prev_kv {event.before} instead of {expected.before}")
        if event.pair is not None and (event.pair.create == event.pair.mod) != (expected.before is None):
            broken.setdefault(
                "is_create", f"{event} has a create revision that marks a new key as updated, or an updated key as new"
            )


def _gaps(watched: WatchHistory, events: list[ObservedEvent], log: Log, last: int, broken: dict[str, str]) -> None:
    """Check that the watcher missed no event.

    No revision may be missing ("reliable"), even after the watch was resumed ("resumable"). Each revision must arrive
    with all of its events ("atomic").
    """
    delivered: dict[int, set[bytes]] = {}
    for event in events:
        delivered.setdefault(event.revision, set()).add(event.key)
    for revision, changes in log.items():
        wanted = {event.key for event in changes if watched.wants(event)}
        if revision > last or not wanted or delivered.get(revision) == wanted:
            continue
        if any(revision in skipped for skipped in watched.compacted_away):
            continue
        if revision in delivered:
            broken.setdefault(
                "atomic", f"revision {revision} arrived with {len(delivered[revision])} of {len(wanted)} events"
            )
        else:
            broken.setdefault("resumable" if watched.resumed else "reliable", f"revision {revision} was not delivered")


def replay(log: Log, base: dict[bytes, Pair], *, versions: bool = True) -> str:
    """Check that each event in the revision history ``log`` follows from the events before it.

    The check covers the previous value, the create revision, the mod revision and the version of each key.

    Args:
        log: The store's events, by revision.
        base: The contents of the store before the first event.
        versions: Whether to check the keys' version numbers.

    Returns:
        A description of the first inconsistency, or an empty string if there is none.
    """
    pairs = dict(base)
    for revision in sorted(log):
        for event in log[revision]:
            old = pairs.get(event.key)
            if event.before != old:
                return f"{event} has prev_kv {event.before}, but the previous value was {old}"
            if event.deleted:
                pairs.pop(event.key, None)
                continue
            assert event.pair is not None
            new = Pair(event.pair.value, old.create if old else revision, revision, old.version + 1 if old else 1)
            new = new if versions else replace(new, version=event.pair.version)
            if new != event.pair:
                return f"{event} stored {event.pair} instead of {new}"
            pairs[event.key] = new
    return ""
