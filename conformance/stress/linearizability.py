"""Check linearizability against the store's log, in linear time and with any number of unknown outcomes.

Every response contains its revision, and every written value is unique, so the log determines the position of each
operation. Two checks remain. Each response must match the state at its position, and no operation may be ordered before
another operation that had finished when it began.
"""

from __future__ import annotations

from collections import defaultdict

from .history import NEVER, ObservedEvent, Operation, Pair
from .watch_checker import Log


def violation(history: list[Operation], log: Log) -> str:
    """Describe the first operation that violates linearizability, or return an empty string."""
    placed, authors = _placed(history), _Authors(history)
    state: dict[bytes, Pair] = {}
    latest = Operation(0, -NEVER, NEVER, "get")
    for revision in sorted({*placed, *log}):
        here = placed.get(revision, [])
        for event in log.get(revision, ()):
            if not any(_changed(one) and one.key == event.key for one in here):
                author = authors.of(event)
                if author is None:
                    return f"{event} matches no client request"
                here = [author, *here]
        before, state = state, _after(state, log.get(revision, ()))
        for one in here:
            if one.end < latest.start:
                return f"{one} is ordered after {latest}, although the first request finished before the second began"
            if one.seen is not None and (wrong := _wrong(one, before, state)):
                return f"{one}: {wrong}"
            latest = max(latest, one, key=lambda operation: operation.start)
    return ""


def _placed(history: list[Operation]) -> dict[int, list[Operation]]:
    """Group the operations by the revision that they observed. The operation that created a revision comes first."""
    placed: dict[int, list[Operation]] = defaultdict(list)
    for one in history:
        if one.seen is not None:
            placed[one.seen[0]].append(one)  # type: ignore[index]
    for here in placed.values():
        here.sort(key=lambda one: (not _changed(one), one.start))
    return placed


class _Authors:
    """Matches events in the log to the operations whose outcome is unknown."""

    def __init__(self, history: list[Operation]) -> None:
        unknown = [one for one in history if one.seen is None]
        self._writes = {one.value: one for one in unknown if one.kind in ("put", "cas")}
        self._deletes: dict[bytes, list[Operation]] = defaultdict(list)
        for one in sorted(unknown, key=lambda one: -one.start):
            if one.kind == "delete":
                self._deletes[one.key].append(one)

    def of(self, event: ObservedEvent) -> Operation | None:
        """Return the operation that caused an event. Each is used once. Deletes look alike, so the earliest is used."""
        if event.pair is not None:
            return self._writes.pop(event.pair.value, None)
        deletes = self._deletes[event.key]
        return deletes.pop() if deletes else None


def _changed(one: Operation) -> bool:
    """Return whether the response says that the operation created a revision."""
    return one.seen is not None and (one.kind == "put" or (one.kind in ("delete", "cas") and bool(one.seen[1])))


def _after(state: dict[bytes, Pair], events: tuple[ObservedEvent, ...]) -> dict[bytes, Pair]:
    state = dict(state) if events else state
    for event in events:
        if event.pair is None:
            state.pop(event.key, None)
        else:
            state[event.key] = event.pair
    return state


def _wrong(one: Operation, before: dict[bytes, Pair], after: dict[bytes, Pair]) -> str:
    """Describe the expected result if the response is wrong.

    ``before`` and ``after`` are the states around its revision.
    """
    assert one.seen is not None
    found, changed = after.get(one.key), _changed(one)
    if one.kind == "list":
        return "" if one.seen[1] == tuple(sorted(after.items())) else f"the store contained {sorted(after.items())}"
    if one.kind == "get":
        return "" if one.seen[1] == found else f"the key's value was {found}"
    if changed and (found.value if found else b"") != (b"" if one.kind == "delete" else one.value):
        return f"the acknowledged write was lost; the store's history has {found}"
    old = (before if changed else after).get(one.key)
    if one.kind == "delete" and bool(old) != changed:
        return f"the result contradicts the key's previous value {old}"
    if one.kind == "cas" and changed != ((old.mod if old else 0) == one.expected):
        return f"the result contradicts the key's previous value {old}"
    return ""
