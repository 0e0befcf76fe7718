"""The steps for replacing one cluster member.

Each step has a precondition and a completion check.

This module does no I/O. The cluster's current state determines the next step. If the migration command is killed,
running the command again therefore resumes the replacement.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import Enum

from .membership_model import ClusterView, MemberPair, MemberView

MAX_PROMOTION_LAG = 500
"""The maximum number of entries by which a learner may lag at promotion. etcd itself requires 90% of the log."""


class Action(Enum):
    """The action that a replacement step performs on the cluster or on the new member's machine."""

    ADD = "add"
    START = "start"
    CATCH_UP = "catch up"
    PROMOTE = "promote"
    COMPARE = "compare"
    HAND_OVER = "hand over"
    REMOVE = "remove"
    RESTART = "restart"


@dataclass(frozen=True, slots=True)
class ReplaceStep:
    """One step in replacing a member, such as adding or promoting the new member.

    Attributes:
        is_done: Returns whether the cluster shows that the step was done, by this process or anyone else.
        blocker: Returns the reason why the step must wait, or "" if it can run now.
        text: A human-readable description.
    """

    action: Action
    is_done: Callable[[ClusterView, MemberPair], bool]
    blocker: Callable[[ClusterView, MemberPair], str]
    text: str

    def describe(self, pair: MemberPair) -> str:
        """Return the description of this step, with the names of the old and the new member filled in."""
        return self.text.format(new=pair.joins.name, old=pair.old.name)


# -- completion checks ----------------------------------------------------------------------------------------------


def _is_added(view: ClusterView, pair: MemberPair) -> bool:
    return pair.new_member(view) is not None


def _is_started(view: ClusterView, pair: MemberPair) -> bool:
    new = pair.new_member(view)
    return pair.stays or (new is not None and bool(new.name) and new.is_healthy)


def _is_caught_up(view: ClusterView, pair: MemberPair) -> bool:
    new, leader = pair.new_member(view), view.by_id(view.leader)
    if new is None or not new.is_learner:
        return True
    return leader is not None and leader.applied_index - new.applied_index <= MAX_PROMOTION_LAG


def _is_promoted(view: ClusterView, pair: MemberPair) -> bool:
    new = pair.new_member(view)
    return new is None or not new.is_learner


def _is_compared(view: ClusterView, pair: MemberPair) -> bool:
    return pair.stays or pair.compared or pair.has_left(view)


def _is_leadership_transferred(view: ClusterView, pair: MemberPair) -> bool:
    return pair.has_left(view) or view.leader not in (0, pair.leaver)


def _is_removed(view: ClusterView, pair: MemberPair) -> bool:
    return pair.has_left(view)


def _is_complete(view: ClusterView, pair: MemberPair) -> bool:
    new = pair.new_member(view)
    return not pair.completes or (new is not None and new.is_healthy and not new.reports_older_version)


# -- preconditions ----------------------------------------------------------------------------------------------------


def _add_blocker(view: ClusterView, pair: MemberPair) -> str:
    for each in view.members:
        if each.is_learner:
            return f"{each.display_name} is a learner; promote or remove it first"
        if not each.is_healthy and each.id != pair.leaver:
            return f"{each.display_name} does not respond"
    return "" if view.has_quorum_without(0) else "the cluster has no quorum"


def _promote_blocker(view: ClusterView, pair: MemberPair) -> str:
    new = pair.new_member(view)
    if new is None or view.has_quorum_with(new.id):
        return ""
    return (
        f"the cluster would lose quorum if {pair.joins.name} were promoted; start the members that do not "
        f"respond: {_unresponsive_names(view)}"
    )


def _transfer_blocker(view: ClusterView, pair: MemberPair) -> str:
    return "" if successor(view, pair) else "no other voting member is available to become the leader"


def _remove_blocker(view: ClusterView, pair: MemberPair) -> str:
    if not view.leader:
        return "the cluster has no leader"
    if view.has_quorum_without(pair.leaver):
        return ""
    return (
        f"the cluster would lose quorum if {pair.old.name} were removed; start the members that do not respond: "
        f"{_unresponsive_names(view)}"
    )


def _restart_blocker(view: ClusterView, pair: MemberPair) -> str:
    """Return the reason why a replacement member cannot restart now, or "" if the restart is safe.

    ``pair`` identifies an old member and its replacement. All other members must be running, so that the cluster stays
    available during the restart.
    """
    new = pair.new_member(view)
    unresponsive = [each.display_name for each in view.members if not each.is_healthy and each is not new]
    return (
        f"cannot restart a member while these members do not respond: {', '.join(unresponsive)}" if unresponsive else ""
    )


def _no_blocker(view: ClusterView, pair: MemberPair) -> str:
    return ""


def _unresponsive_names(view: ClusterView) -> str:
    return ", ".join(each.display_name for each in view.members if not each.is_healthy) or "none"


def successor(view: ClusterView, pair: MemberPair) -> MemberView | None:
    """Return the member that should take over leadership from the old member of ``pair``.

    The first choice is the pair's new member, if it is a healthy voter. The second choice is the healthy voter that has
    applied the most entries. Return None if no voter other than the old member is healthy.
    """
    new = pair.new_member(view)
    fit = [each for each in view.voters if each.is_healthy and each.id != pair.leaver]
    return max(fit, key=lambda each: (new is not None and each.id == new.id, each.applied_index), default=None)


# -- the steps, in order ----------------------------------------------------------------------------------------------

STEPS = (
    ReplaceStep(Action.ADD, _is_added, _add_blocker, "add {new} as a learner (a non-voting member)"),
    ReplaceStep(Action.START, _is_started, _no_blocker, "start {new}"),
    ReplaceStep(Action.CATCH_UP, _is_caught_up, _no_blocker, "wait for {new} to catch up with the leader"),
    ReplaceStep(Action.PROMOTE, _is_promoted, _promote_blocker, "promote {new} to a voting member"),
    ReplaceStep(Action.COMPARE, _is_compared, _no_blocker, "compare the hashes of all members at the same revision"),
    ReplaceStep(
        Action.HAND_OVER,
        _is_leadership_transferred,
        _transfer_blocker,
        "transfer leadership from {old} to another member",
    ),
    ReplaceStep(Action.REMOVE, _is_removed, _remove_blocker, "remove {old} from the cluster (a removed member exits)"),
    ReplaceStep(
        Action.RESTART,
        _is_complete,
        _restart_blocker,
        "restart {new} so that it stops emulating an older etcd version and reports version 3.7",
    ),
)


def next_step(view: ClusterView, pair: MemberPair) -> ReplaceStep | None:
    """Return the next step in replacing the old member of ``pair`` with the new member.

    Return None if all steps are done and the new member serves clients.
    """
    return next((step for step in STEPS if not step.is_done(view, pair)), None)


def next_pair(view: ClusterView, pairs: Iterable[MemberPair]) -> MemberPair | None:
    """Return the member pair to work on next, or None if all members have been replaced.

    A pair whose replacement has already begun comes first. Pairs whose old member is down come next. The pair whose old
    member is the leader comes last, so that leadership is transferred only once.
    """
    remaining = [each for each in pairs if next_step(view, each) is not None]
    return min(remaining, key=lambda each: _priority(view, each), default=None)


def _priority(view: ClusterView, pair: MemberPair) -> tuple[bool, bool, bool, bool]:
    old, new = view.by_id(pair.leaver), pair.new_member(view)
    has_begun, leads = new is not None, view.leader in (pair.leaver, new and new.id)
    return old is not None, not has_begun, old is not None and old.is_healthy, leads
