"""The history of clients and watchers: operations with their time, and events."""

from __future__ import annotations

from dataclasses import dataclass, field

NEVER = float("inf")


def shown(data: bytes) -> str:
    """Return a key or a value for people, without its padding."""
    return repr(data.rstrip(b".").decode("utf-8", "backslashreplace"))


@dataclass(frozen=True, slots=True)
class Pair:
    """A key-value pair as a client sees it."""

    value: bytes
    create: int
    mod: int
    version: int

    def __repr__(self) -> str:
        return f"{shown(self.value)} (revision {self.mod}, created at {self.create}, version {self.version})"


@dataclass(frozen=True, slots=True)
class Operation:
    """One call.  ``kind`` is put, get, delete, cas or list; ``seen`` is None when the outcome is not known.

    ``seen``: put → (revision,), delete → (revision, deleted), get → (revision, Pair or None), cas → (revision,
    succeeded), list → (revision, {key: Pair}) as a sorted tuple of items.
    """

    client: int
    start: float
    end: float
    kind: str
    key: bytes = b""
    value: bytes = b""
    expected: int = 0
    seen: tuple[object, ...] | None = None

    def __str__(self) -> str:
        what = "all keys" if self.kind == "list" else shown(self.key)
        answer = f"answered at revision {self.seen[0]}" if self.seen else "not answered"
        result = f" with {self.seen[1]}" if self.seen and self.kind != "put" else ""
        return f"client {self.client}'s {self.kind} of {what} ({answer}{result})"


@dataclass(frozen=True, slots=True)
class Seen:
    """One event."""

    revision: int
    key: bytes
    deleted: bool
    pair: Pair | None  # None for a delete
    before: Pair | None  # prev_kv

    def __str__(self) -> str:
        return f"the {'delete' if self.deleted else 'put'} of {shown(self.key)} at revision {self.revision}"


@dataclass(slots=True)
class WatchReport:
    """One message to a watcher: events, or the promise (progress) that none up to ``revision`` is missing."""

    revision: int
    events: tuple[Seen, ...] = ()

    @property
    def promise(self) -> bool:
        return not self.events


@dataclass(slots=True)
class Watched:
    """One watcher's life: its request, and the answers, reconnections included.

    compacted_away  revisions of which it was told that they are compacted
    """

    name: str
    key: bytes
    end: bytes
    start: int
    prev_kv: bool
    puts: bool = True
    deletes: bool = True
    notified: bool = False  # it asks for progress at intervals, too
    reports: list[WatchReport] = field(default_factory=list)
    compacted_away: list[range] = field(default_factory=list)
    resumed: int = 0  # times it was cancelled and taken up again at the next revision
    complete: bool = False  # a progress answer has said that nothing up to the last revision is missing

    def wants(self, event: Seen) -> bool:
        inside = (
            event.key == self.key
            if not self.end
            else self.key <= event.key and (self.end == b"\0" or event.key < self.end)
        )
        return inside and event.revision >= self.start and (self.deletes if event.deleted else self.puts)
