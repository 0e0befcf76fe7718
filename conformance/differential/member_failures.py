"""Distribute the requests of a recorded case over several members, and kill and restart one of the members."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import groupby
from random import Random

from ..case_format.case import Step, StepKind

MIN_MEMBERS_FOR_KILL = 3
"""The smallest cluster that keeps its quorum when one member is down."""
NEEDS_ALL_MEMBERS = {
    "Auth.Authenticate": "a restarted member may no longer accept auth tokens that were issued before the restart",
    "Cluster.MemberAdd": (
        "the case adds a member that never starts, so killing another member could cause a loss of quorum"
    ),
    "Cluster.MemberRemove": (
        "the case might shrink the cluster to two members, and killing one of them would cause a loss of quorum"
    ),
}
"""The requests that rule out killing a member during their case, with the reasons."""
NEEDS_ONE_MEMBER = {"KV.Compact", "Maintenance.HashKV"}
"""If a case has both requests, one member that keeps running gets them all. Whether another etcd member remembers the
hash of a compaction depends on timing (docs/protocol/maintenance.md#remembered-hashes)."""


def distribute_steps(steps: list[Step], members: int, random: Random) -> list[Step]:
    """Assign each step of a test case to a random member, and add steps that kill and restart one member.

    The added steps never interrupt an open stream. No steps are added if an interruption is unavoidable, if the cluster
    would lose its quorum, or if the test case needs all members.
    """
    fixed = random.randint(1, members) if {step.method for step in steps} >= NEEDS_ONE_MEMBER else None
    targets = [fixed if fixed and step.method in NEEDS_ONE_MEMBER else random.randint(1, members) for step in steps]
    steps = [replace(step, client=f"{step.client}{target}") for step, target in zip(steps, targets, strict=True)]
    killable = [member for member in range(1, members + 1) if member != fixed]
    candidates = [(member, step_range) for member in killable for step_range in _without_stream(steps, member)]
    if (
        not candidates
        or members < MIN_MEMBERS_FOR_KILL
        or any(step.method in NEEDS_ALL_MEMBERS or step.member for step in steps)
    ):
        return steps
    member, step_range = random.choice(candidates)
    kill_at, restart_at = sorted(random.sample(step_range, 2))
    kill = Step(StepKind.KILL, steps[kill_at].line, [], member=member)
    start = Step(StepKind.START, steps[restart_at].line, [], member=member)
    return [*steps[:kill_at], kill, *steps[kill_at:restart_at], start, *steps[restart_at:]]


def _without_stream(steps: list[Step], member: int) -> Iterator[list[int]]:
    """Yield each sequence of consecutive test steps during which ``member`` has no open gRPC stream.

    Each sequence is a list of at least two indexes into ``steps``. The test case's first step is never included.
    """
    streams: set[str] = set()
    busy: list[bool] = []
    for step in steps:
        if step.kind is StepKind.OPEN and step.client.endswith(str(member)):
            streams.add(step.name)
        busy.append(bool(streams) or not busy)
        if step.kind in (StepKind.CANCEL, StepKind.END):
            streams.discard(step.name)
    for is_busy, step_range in groupby(range(len(steps)), busy.__getitem__):
        found = list(step_range)
        if not is_busy and len(found) > 1:
            yield found
