"""The log-based linearizability check, compared with an exhaustive search of all orders."""

from __future__ import annotations

from dataclasses import replace

from hypothesis import given
from hypothesis import strategies as st
from pyetcd.conformance.stress.history import NEVER, ObservedEvent, Operation
from pyetcd.conformance.stress.linearizability import find_violation
from pyetcd.conformance.stress.watch_checker import RevisionLog

from tests.conformance.exhaustive_checker import State, check, step
from tests.conformance.histories import histories


def log_of(history: list[Operation]) -> RevisionLog:
    """Return the store's log after these operations have taken effect in order."""
    state, log = State(1), {}
    for operation in history:
        before, (state, _) = state, step(state, operation)
        if state is not before:
            key, now = operation.key, state.get(operation.key)
            log[state.revision] = (ObservedEvent(state.revision, key, now is None, now, before.get(key)),)
    return log


@given(histories(30), st.data())
def test_checker_accepts_valid_history_with_any_number_of_lost_responses(
    history: list[Operation], data: st.DataObject
) -> None:
    lost = data.draw(st.sets(st.integers(0, max(0, len(history) - 1))))
    known = [replace(one, end=NEVER, result=None) if at in lost else one for at, one in enumerate(history)]
    assert find_violation(known, log_of(history)) == ""


@given(histories(6), st.data())
def test_history_accepted_by_the_log_based_checker_is_accepted_by_the_exhaustive_checker(
    history: list[Operation], data: st.DataObject
) -> None:
    """The responses are shuffled among requests of the same kind, which makes most histories invalid."""
    mixed = history
    for kind in ("put", "get", "delete", "cas", "list"):
        alike = [at for at, operation in enumerate(history) if operation.kind == kind]
        for at, other in zip(alike, data.draw(st.permutations(alike)), strict=True):
            mixed = [*mixed[:at], replace(mixed[at], result=history[other].result), *mixed[at + 1 :]]
    if find_violation(mixed, log_of(history)) == "":
        assert check(mixed, State(1)).good


def test_checker_detects_an_acknowledged_write_that_is_missing_from_the_event_history() -> None:
    history = [Operation(0, 0, 1, "put", b"a", b"1", 0, (2,)), Operation(0, 2, 3, "put", b"a", b"2", 0, (3,))]
    log = log_of(history)
    del log[3]
    assert "lost" in find_violation(history, log)
