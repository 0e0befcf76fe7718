"""Minimization keeps only the steps that are needed to reproduce a difference."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st
from pyetcd.conformance.differential.shrink import Blocks, shrink, split


@given(st.integers(1, 200), st.data())
def test_minimization_keeps_exactly_the_steps_needed_to_reproduce_the_difference(
    count: int, data: st.DataObject
) -> None:
    """If the difference at the last move depends on a few earlier moves, exactly those moves remain, in order."""
    needed = data.draw(st.sets(st.integers(0, count - 1), max_size=4)) | {count - 1}
    script = [[f"step {number}"] for number in range(count)]
    wanted = [f"step {number}" for number in sorted(needed)]

    def differs(blocks: Blocks) -> int | None:
        lines = [line for block in blocks for line in block]
        return lines.index(wanted[-1]) if all(line in lines for line in wanted) else None

    assert shrink(script, differs, 5000) == [[line] for line in wanted]


def test_minimization_removes_all_steps_after_the_first_difference_between_servers() -> None:
    replays = []

    def differs(blocks: Blocks) -> int | None:
        replays.append(len(blocks))
        return blocks.index(["bad"]) if ["bad"] in blocks else None

    script = [["bad"]] + [[str(number)] for number in range(50)]
    assert shrink(script, differs, 100) == [["bad"]]


def test_minimization_stops_at_attempt_limit() -> None:
    calls = 0

    def differs(blocks: Blocks) -> int | None:
        nonlocal calls
        calls += 1
        return None

    shrink([[str(number)] for number in range(100)], differs, 7)
    assert calls == 7


def test_minimization_keeps_a_request_together_with_the_line_that_captures_its_result() -> None:
    assert split(["Lease.LeaseGrant", "  capture L = ID", "KV.Put"]) == [
        ["Lease.LeaseGrant", "  capture L = ID"],
        ["KV.Put"],
    ]
