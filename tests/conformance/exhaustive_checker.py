"""A reference linearizability checker: the Wing and Gong search, with Lowe's cache of visited states.

Every etcd response includes the store's revision, which fixes the order of most operations. The search branches only
for reads at the same revision and for requests with an unknown outcome.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from pyetcd.conformance.stress.history import NEVER, Operation, Pair

Items = tuple[tuple[bytes, Pair], ...]


@dataclass(frozen=True, slots=True)
class State:
    """The model's state: the store's revision and its key-value pairs, sorted by key."""

    revision: int
    pairs: Items = ()

    def get(self, key: bytes) -> Pair | None:
        return next((pair for name, pair in self.pairs if name == key), None)

    def put(self, key: bytes, value: bytes) -> State:
        old = self.get(key)
        revision = self.revision + 1
        new = Pair(value, old.create if old else revision, revision, old.version + 1 if old else 1)
        rest = [item for item in self.pairs if item[0] != key]
        return State(revision, tuple(sorted([*rest, (key, new)], key=lambda item: item[0])))

    def delete(self, key: bytes) -> State:
        if self.get(key) is None:
            return self
        return State(self.revision + 1, tuple(item for item in self.pairs if item[0] != key))


def step(state: State, operation: Operation) -> tuple[State, tuple[object, ...]]:
    """Apply an operation to the model, and return the new state and the expected response."""
    kind, key = operation.kind, operation.key
    if kind == "put":
        new = state.put(key, operation.value)
        return new, (new.revision,)
    if kind == "delete":
        new = state.delete(key)
        return new, (new.revision, int(new is not state))
    if kind == "cas":
        found = state.get(key)
        good = (found.mod if found else 0) == operation.expected
        new = state.put(key, operation.value) if good else state
        return new, (new.revision, good)
    if kind == "get":
        return state, (state.revision, state.get(key))
    assert kind == "list"
    return state, (state.revision, state.pairs)


@dataclass(slots=True)
class _Node:
    """An entry in the doubly linked history: the call or the return of an operation."""

    operation: int
    returns: bool
    before: _Node | None = None
    after: _Node | None = None
    match: _Node | None = None  # for a call, the matching return


def _linked(history: list[Operation]) -> _Node:
    """Link all calls and returns in time order. At equal times, calls come first, which allows the most orders."""
    timestamps: list[tuple[float, int, int]] = []
    for number, operation in enumerate(history):
        timestamps.append((operation.start, 0, number))
        timestamps.append((operation.end, 1, number))
    timestamps.sort()
    head = last = _Node(-1, False)
    calls: dict[int, _Node] = {}
    for _, returns, number in timestamps:
        node = _Node(number, bool(returns), before=last)
        last.after = node
        last = node
        if returns:
            calls[number].match = node
        else:
            calls[number] = node
    return head


def _lift(call: _Node) -> None:
    """Remove a call and its return from the list."""
    assert call.match is not None
    for node in (call, call.match):
        assert node.before is not None
        node.before.after = node.after
        if node.after is not None:
            node.after.before = node.before


def _unlift(call: _Node) -> None:
    assert call.match is not None
    for node in (call.match, call):
        assert node.before is not None
        node.before.after = node
        if node.after is not None:
            node.after.before = node


@dataclass(frozen=True, slots=True)
class Verdict:
    """The result of a check.

    ``stuck`` has the operations that cannot follow the longest valid order. ``after`` is the state after that order.
    """

    good: bool
    placed: int
    stuck: tuple[Operation, ...] = ()
    after: State | None = None


def check(
    history: list[Operation],
    start: State,
    model: Callable[[State, Operation], tuple[State, tuple[object, ...]]] = step,
) -> Verdict:
    """Find an order of all operations that the model allows, or report where the search got stuck.

    An operation with an unknown outcome has ``end`` NEVER. It may take effect at any time after its start, or not at
    all.
    """
    head = _linked(history)
    known = sum(1 for operation in history if operation.end < NEVER)
    order: list[tuple[_Node, State]] = []
    state, placed, mask, placed_known = start, 0, 0, 0
    tried: set[tuple[int, State]] = set()
    best: Verdict | None = None
    node = head.after
    while placed_known < known:
        if node is not None and not node.returns:
            operation = history[node.operation]
            new, must = model(state, operation)
            marked = (mask | 1 << node.operation, new)
            if (operation.result is None or operation.result == must) and marked not in tried:
                tried.add(marked)
                order.append((node, state))
                state, mask = marked[1], marked[0]
                placed += 1
                placed_known += operation.end < NEVER
                _lift(node)
                node = head.after
                continue
            node = node.after
            continue
        if best is None or placed > best.placed:
            best = Verdict(False, placed, _open(head, history), state)
        if not order:
            assert best is not None
            return best
        last, state = order.pop()
        mask &= ~(1 << last.operation)
        placed -= 1
        placed_known -= history[last.operation].end < NEVER
        _unlift(last)
        node = last.after
    return Verdict(True, placed, (), state)


def _open(head: _Node, history: list[Operation]) -> tuple[Operation, ...]:
    """Return the calls before the first remaining return. One of these calls must be next in any valid order."""
    found: list[Operation] = []
    node: Any = head.after
    while node is not None and not node.returns:
        found.append(history[node.operation])
        node = node.after
    return tuple(found)
