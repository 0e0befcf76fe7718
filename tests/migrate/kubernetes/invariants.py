"""Compare every informer's events and the stored objects with the acknowledged writes."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from pyetcd.compat.kubernetes.api_client import Api

from tests.migrate.kubernetes.informers import Informer, Seen
from tests.migrate.kubernetes.writers import Writer


def find_violations(api: Api, informers: list[Informer], writers: list[Writer]) -> list[str]:
    """Return a message for each violation."""
    found = [complaint for informer in informers for complaint in _about(informer, writers)]
    return [*found, *(complaint for writer in writers for complaint in _lost(api, writer))]


def _about(informer: Informer, writers: list[Writer]) -> Iterator[str]:
    who = informer.name
    if informer.backwards:
        yield f"{who}: resourceVersions went backward: {informer.backwards[:3]}"
    yield from (f"{who}: {problem}" for problem in informer.problems)
    mine = [writer for writer in writers if informer.sees(writer.path)]
    unsure = {name for writer in mine for name in writer.unsure}
    names = {event.name for writer in mine for event in writer.written} - unsure
    written = Counter(_without_deleted(event) for writer in mine for event in writer.written if event.name in names)
    seen = Counter(_without_deleted(event) for event in informer.events if event.name in names)
    if missing := written - seen:
        yield f"{who}: {missing.total()} events are missing, for example {next(iter(missing))}"
    if extra := seen - written:
        yield f"{who}: {extra.total()} unexpected events, for example {next(iter(extra))}"


def _without_deleted(event: Seen) -> Seen:
    """Clear the resourceVersion of a deletion, because the response to a delete request has none."""
    return event._replace(version=0) if event.kind == "DELETED" else event


def _lost(api: Api, writer: Writer) -> Iterator[str]:
    """Report objects that differ from their last acknowledged write. Event objects expire, so they are skipped."""
    if writer.path.endswith("/events"):
        return
    last = {event.name: event for event in writer.written if event.name not in writer.unsure}
    stored = {item["metadata"]["name"]: item["metadata"]["resourceVersion"] for item in api.get(writer.path)["items"]}
    for name, event in last.items():
        expected = None if event.kind == "DELETED" else str(event.version)
        if stored.get(name) != expected:
            yield f"{name}: acknowledged as {expected}, stored as {stored.get(name)}"
