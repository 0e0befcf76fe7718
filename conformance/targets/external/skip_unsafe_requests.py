"""Select the steps of a test case that are safe to run on an already running server."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field

from ...case_format.case import RECORDED_KINDS, Case, Step, StepKind
from ...skip_reasons import RAFT_INDEX
from .preflight import Preflight
from .safe_requests import StepGuard

WITHOUT_EFFECT = frozenset(
    {
        "Auth.AuthStatus",
        "Cluster.MemberList",
        "Maintenance.Defragment",
        "Maintenance.Hash",
        "Maintenance.MoveLeader",
        "Maintenance.Status",
    }
)
"""Requests that can be skipped without affecting the later steps of a case."""
REPORTS_RAFT_INDEX = "Maintenance.Status"


@dataclass
class StepSelection:
    """The steps of a test case that can run on the server. ``skip_counts`` counts the skipped steps by reason."""

    steps: list[Step]
    skip_counts: Counter[str] = field(default_factory=Counter)
    skip_reason: str = ""


def filter_steps(case: Case, preflight: Preflight) -> StepSelection:
    """Select the steps of a test case that are safe to run on an existing server.

    ``preflight`` describes the server. An unsafe step is left out. If later steps depend on the unsafe step, the entire
    case is skipped instead. The returned StepSelection also gives the reasons for skipping.
    """
    selection, guard = StepSelection([]), StepGuard(preflight)
    for step in case.steps:
        reason = guard.skip_reason(step) or (
            RAFT_INDEX if selection.skip_counts and step.method == REPORTS_RAFT_INDEX else ""
        )
        if not reason:
            selection.steps.append(step)
        elif not _is_skippable(step):
            return StepSelection([], skip_reason=reason)
        else:
            selection.skip_counts[reason] += 1
    if not any(step.kind in RECORDED_KINDS for step in selection.steps):
        return StepSelection([], skip_reason=next(iter(selection.skip_counts)))
    return selection


def _is_skippable(step: Step) -> bool:
    """Return whether ``step`` can be skipped without changing the results of later steps.

    The result is true for two kinds of steps:

    - An HTTP request that is expected to fail.
    - A gRPC request that is expected to fail or whose RPC has no effect on later steps. The step must also not save any
      part of its response in a variable.
    """
    if step.kind is StepKind.HTTP:
        responses = step.outcome.responses if step.outcome is not None else ()
        return bool(responses) and not any((response.body or b"").startswith(b"200") for response in responses)
    if step.kind is not StepKind.CALL or step.captures or step.outcome is None:
        return False
    refused = step.outcome.status is not None and step.outcome.status.code != "OK"
    return refused or step.method in WITHOUT_EFFECT
