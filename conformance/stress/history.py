"""The recorded history of a run: the clients' operations with their times, and the watchers' events."""

from __future__ import annotations

from dataclasses import dataclass, field

from ..watch_stream_checker import WatchStreamChecker

NEVER = float("inf")


def transaction_keys(key: bytes) -> tuple[bytes, bytes]:
    return key, key + b"+"


def format_bytes(data: bytes) -> str:
    """Format a key or a value for display, without the trailing dots that the workload adds to enlarge values."""
    return repr(data.rstrip(b".").decode("utf-8", "backslashreplace"))


@dataclass(frozen=True, slots=True)
class Pair:
    """A key-value pair as a client sees it."""

    value: bytes
    create: int
    mod: int
    version: int

    def __repr__(self) -> str:
        return f"{format_bytes(self.value)} (revision {self.mod}, created at {self.create}, version {self.version})"


@dataclass(frozen=True, slots=True)
class Operation:
    """One recorded client request and its result. ``kind`` is put, get, delete, cas, txn or list.

    A cas is a compare-and-swap. A txn writes ``value`` to two keys in one revision.

    ``result`` is None if the outcome is unknown. Otherwise it depends on the kind:

    - put, txn: (revision,)
    - delete: (revision, deleted)
    - get: (revision, Pair or None)
    - cas: (revision, succeeded)
    - list: (revision, a sorted tuple of (key, Pair))
    """

    client: int
    start: float
    end: float
    kind: str
    key: bytes = b""
    value: bytes = b""
    expected: int = 0
    result: tuple[object, ...] | None = None

    @property
    def keys(self) -> tuple[bytes, ...]:
        return transaction_keys(self.key) if self.kind == "txn" else (self.key,)

    def __str__(self) -> str:
        what = "all keys" if self.kind == "list" else format_bytes(self.key)
        response = f"response at revision {self.result[0]}" if self.result else "no response"
        result = f" with {self.result[1]}" if self.result and len(self.result) > 1 and self.kind != "list" else ""
        return f"client {self.client}'s {self.kind} of {what} ({response}{result})"


@dataclass(frozen=True, slots=True)
class ObservedEvent:
    """One event that a watcher received."""

    revision: int
    key: bytes
    deleted: bool
    pair: Pair | None  # None for a delete
    prev_kv: Pair | None  # prev_kv

    def __str__(self) -> str:
        return f"the {'delete' if self.deleted else 'put'} of {format_bytes(self.key)} at revision {self.revision}"


@dataclass(slots=True)
class ObservedResponse:
    """A recorded watch response, which contains either events or a progress notification.

    A progress notification confirms that all events up to ``revision`` were sent.
    """

    revision: int
    events: tuple[ObservedEvent, ...] = ()

    @property
    def is_progress(self) -> bool:
        return not self.events


@dataclass(slots=True)
class WatchHistory:
    """What one watcher requested, and all responses that the watcher received across reconnections.

    ``compacted_ranges`` lists the revision ranges that the watcher skipped because the server had compacted them.
    """

    name: str
    key: bytes
    end: bytes
    start: int
    prev_kv: bool
    puts: bool = True
    deletes: bool = True
    progress_notify: bool = False  # also requests periodic progress notifications
    responses: list[ObservedResponse] = field(default_factory=list)
    compacted_ranges: list[range] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)  # why the server ended the watch
    resumed: int = 0  # how often the watch was canceled and resumed at the next revision
    complete: bool = False  # a progress response confirmed all events up to the last revision
    allows_stale_progress: bool = False
    streams: list[WatchStreamChecker] = field(default_factory=list)
    kubernetes: bool = False  # accepts what the API server cannot notice, such as an unrequested prev_kv
    created_at: list[int] = field(default_factory=list)  # the number of responses at each creation on the server

    def matches(self, event: ObservedEvent) -> bool:
        inside = (
            event.key == self.key
            if not self.end
            else self.key <= event.key and (self.end == b"\0" or event.key < self.end)
        )
        return inside and event.revision >= self.start and (self.deletes if event.deleted else self.puts)
