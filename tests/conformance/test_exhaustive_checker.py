"""The linearizability checker, tested on known-valid histories and against an exhaustive search."""

from __future__ import annotations

from itertools import permutations

from hypothesis import given
from hypothesis import strategies as st
from pyetcd.conformance.stress.history import NEVER, Operation, Pair

from tests.conformance.exhaustive_checker import State, check, step
from tests.conformance.histories import histories


def by_every_order(history: list[Operation]) -> bool:
    """Check linearizability by brute force, trying every order that respects real time."""
    for order in permutations(history):
        if any(late.end < early.start for at, early in enumerate(order) for late in order[at + 1 :]):
            continue
        state = State(1)
        for operation in order:
            state, must = step(state, operation)
            if operation.result is not None and operation.result != must:
                break
        else:
            return True
    return False


@given(histories(30))
def test_checker_accepts_every_valid_history(history: list[Operation]) -> None:
    verdict = check(history, State(1))
    assert verdict.good and verdict.placed == len(history)


@given(histories(5), st.data())
def test_checker_agrees_with_a_brute_force_search_of_all_orders(history: list[Operation], data: st.DataObject) -> None:
    """The responses are shuffled at random, which makes most histories invalid."""
    responses = data.draw(st.permutations([operation.result for operation in history]))
    mixed = [
        Operation(o.client, o.start, o.end, o.kind, o.key, o.value, o.expected, seen)
        for o, seen in zip(history, responses, strict=True)
    ]
    assert check(mixed, State(1)).good == by_every_order(mixed)


@given(histories(20), st.data())
def test_checker_accepts_valid_history_with_lost_responses(history: list[Operation], data: st.DataObject) -> None:
    lost = data.draw(st.sets(st.integers(0, max(0, len(history) - 1))))
    known = [
        Operation(o.client, o.start, NEVER, o.kind, o.key, o.value, o.expected, None) if at in lost else o
        for at, o in enumerate(history)
    ]
    assert check(known, State(1)).good


def test_checker_detects_stale_read() -> None:
    pair = Pair(b"1", 2, 2, 1)
    history = [
        Operation(0, 0, 1, "put", b"a", b"1", 0, (2,)),
        Operation(1, 2, 3, "get", b"a", result=(2, pair)),
        Operation(1, 4, 5, "get", b"a", result=(1, None)),
    ]
    verdict = check(history, State(1))
    assert not verdict.good
    assert verdict.stuck == (history[2],)
    assert verdict.after == State(2, ((b"a", pair),))


def test_checker_detects_lost_write() -> None:
    history = [
        Operation(0, 0, 1, "put", b"a", b"1", 0, (2,)),
        Operation(0, 2, 3, "put", b"a", b"2", 0, (2,)),
    ]
    assert not check(history, State(1)).good
