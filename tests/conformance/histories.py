"""A Hypothesis strategy that generates linearizable histories."""

from __future__ import annotations

from hypothesis import strategies as st
from pyetcd.conformance.stress.history import Operation

from tests.conformance.exhaustive_checker import State, step

KEYS = [b"a", b"b"]
calls = st.tuples(st.sampled_from(["put", "get", "delete", "cas", "list"]), st.sampled_from(KEYS), st.integers(0, 4))


def execute(script: list[tuple[str, bytes, int]], spans: list[tuple[float, float]]) -> list[Operation]:
    """Return a valid history in which request N takes effect at time N.

    Each span says how long before that time the request starts, and how long after that time it ends.
    """
    state = State(1)
    history = []
    for number, ((kind, key, expected), (before, after)) in enumerate(zip(script, spans, strict=True)):
        planned = Operation(number, number - before, number + after, kind, key, b"%d" % number, expected)
        state, seen = step(state, planned)
        history.append(Operation(number, planned.start, planned.end, kind, key, planned.value, expected, seen))
    return history


def histories(max_size: int) -> st.SearchStrategy[list[Operation]]:
    spans = st.tuples(st.floats(0, 3), st.floats(0, 3))
    return st.lists(st.tuples(calls, spans), max_size=max_size).map(
        lambda rows: execute([row[0] for row in rows], [row[1] for row in rows])
    )
