"""Compare every watcher's events and the stored objects with the answers that the writers got."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from pyetcd.compat.kubernetes.api import Api

from tests.migrate.kubernetes.informers import Informer, Seen
from tests.migrate.kubernetes.writers import Writer


def complaints(api: Api, informers: list[Informer], writers: list[Writer]) -> list[str]:
    """Return one sentence for each thing that is not as it should be."""
    found = [complaint for informer in informers for complaint in _about(informer, writers)]
    return [*found, *(complaint for writer in writers for complaint in _lost(api, writer))]


def _about(informer: Informer, writers: list[Writer]) -> Iterator[str]:
    who = informer.name
    if informer.backwards:
        yield f"{who}: resourceVersions went back: {informer.backwards[:3]}"
    yield from (f"{who}: {problem}" for problem in informer.problems)
    mine = [writer for writer in writers if informer.sees(writer.path)]
    unsure = {name for writer in mine for name in writer.unsure}
    names = {event.name for writer in mine for event in writer.written} - unsure
    written = Counter(_without_deleted(event) for writer in mine for event in writer.written if event.name in names)
    seen = Counter(_without_deleted(event) for event in informer.events if event.name in names)
    if missing := written - seen:
        yield f"{who}: {missing.total()} events never came, as {next(iter(missing))}"
    if extra := seen - written:
        yield f"{who}: {extra.total()} events too many, as {next(iter(extra))}"


def _without_deleted(event: Seen) -> Seen:
    """Drop the resourceVersion of a deletion, which is answered without one."""
    return event._replace(version=0) if event.kind == "DELETED" else event


def _lost(api: Api, writer: Writer) -> Iterator[str]:
    """Find objects that lack their last acknowledged state; events end by themselves."""
    if writer.path.endswith("/events"):
        return
    last = {event.name: event for event in writer.written if event.name not in writer.unsure}
    stored = {item["metadata"]["name"]: item["metadata"]["resourceVersion"] for item in api.get(writer.path)["items"]}
    for name, event in last.items():
        expected = None if event.kind == "DELETED" else str(event.version)
        if stored.get(name) != expected:
            yield f"{name}: acknowledged as {expected}, stored as {stored.get(name)}"
