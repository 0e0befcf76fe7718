"""Summarize the progress of a rolling member replacement for all status views. This module does no I/O."""

from __future__ import annotations

from typing import Any

from .membership_model import ClusterView, MemberPair, MemberView
from .state_file import TO_PYETCD, TO_UPSTREAM, ReplacementState
from .steps import Action, next_step
from .tls_settings import check_tls

STATES = {
    (False, False): "replacing",
    (False, True): "over",
    (True, False): "completing",
    (True, True): "complete",
}
"""Maps (the replacement is being finalized, all steps are done) to the name of the state."""


def summary(record: ReplacementState, view: ClusterView | None) -> dict[str, Any]:
    """Return the status of a rolling replacement for JSON output.

    If ``view`` is None, the status has only the information from the state file.

    The ``exchanges`` field of the result lists the member replacements. Each entry has these fields:

    - ``leaves``: The name of the old member.
    - ``joins``: The name of the new member.
    - ``next``: The name of the next step, or "" if no steps are left. This field is absent if ``view`` is None.
    """
    pairs = [_pair_status(each, view) for each in record.pairs if not each.is_idle]
    is_completed = any(each.completes for each in record.pairs)
    warnings = list(map(str, check_tls(record.settings.get(record.direction, {}), record.pairs)))
    return {
        "state": STATES[is_completed, record.is_finished],
        "towards": TO_PYETCD if record.runs_pyetcd else TO_UPSTREAM,
        "replaced": f"{sum(not each.get('next', True) for each in pairs)} of {len(pairs)}",
        "exchanges": pairs,
        "members": {}
        if view is None
        else {display_name(each, record, view): member_role(each, view) for each in view.members},
        **({"warnings": warnings} if warnings else {}),
    }


def display_name(member: MemberView, record: ReplacementState, view: ClusterView) -> str:
    """Return a member's name. A new member has no name until it starts, so its name comes from ``record``."""
    addresses = (each.joins for each in record.pairs if each.new_member(view) == member)
    return next((address.name for address in addresses), member.display_name)


def _pair_status(pair: MemberPair, view: ClusterView | None) -> dict[str, str]:
    result = {"leaves": pair.old.name, "joins": pair.joins.name}
    if view is None:
        return result
    step = next_step(view, pair)
    return {**result, "next": step.action.value if step else ""}


def member_role(member: MemberView, view: ClusterView) -> str:
    if not member.is_healthy:
        return "does not answer" if member.name else "has not started"
    return "leader" if member.id == view.leader else "learner" if member.is_learner else "voter"


def action_names(state: str) -> list[str]:
    """Return the names of the steps that replace one member, in order.

    The step that restarts the new member is included only if ``state`` is "completing" or "complete", because that step
    runs only when the user finalizes the replacement.
    """
    return [each.value for each in Action if state in ("completing", "complete") or each is not Action.RESTART]
