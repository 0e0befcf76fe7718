"""Choosing when to kill a member while a cluster runs a recorded case."""

from __future__ import annotations

from random import Random

from pyetcd.conformance.case_format.case import Case, Step, StepKind
from pyetcd.conformance.case_format.case_files import load_all
from pyetcd.conformance.differential.member_failures import distribute_steps


def test_random_fault_schedule_never_kills_a_member_that_has_open_streams() -> None:
    """The schedule also restarts each killed member.

    This covers all single-node cases. Most of them allow at least one kill.
    """
    cases = [case for case in load_all() if case.members == 1]
    deaths = sum(_deaths(case, Random(seed)) for case in cases for seed in range(5))
    assert deaths > 3 * len(cases)


def test_compactions_and_hashes_of_a_case_go_to_one_member_that_is_never_killed():
    (case,) = load_all(only=["maintenance/hash_kv_compacted"])
    for seed in range(20):
        steps = distribute_steps(case.steps, 3, Random(seed))
        (member,) = {int(step.client[-1]) for step in steps if step.method in ("KV.Compact", "Maintenance.HashKV")}
        (killed,) = [step.member for step in steps if step.kind is StepKind.KILL]
        assert killed != member


def _deaths(case: Case, random: Random) -> int:
    down, deaths, streams = 0, 0, dict[str, str]()
    played = distribute_steps(case.steps, 3, random)
    assert [step.source for step in played if step.source] == [step.source for step in case.steps]
    for step in played:
        deaths += step.kind is StepKind.KILL
        down = _who_is_down(step, down)
        if step.kind is StepKind.OPEN:
            streams[step.name] = step.client[-1]
        elif step.kind in (StepKind.CANCEL, StepKind.END):
            streams.pop(step.name, None)
        assert str(down) not in streams.values()
    assert not down
    return deaths


def _who_is_down(step: Step, before: int) -> int:
    if step.kind is StepKind.START:
        assert step.member == before
        return 0
    return step.member if step.kind is StepKind.KILL else before
