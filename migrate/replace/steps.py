"""The steps that replace one member, each with its precondition and its completion check.

This module does no I/O. The next step is derived from the cluster's state, so a killed command resumes when it is run
again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import Enum

from .cluster_view import ClusterView, Exchange, MemberView

IN_STEP = 500
"""The maximum number of entries by which a learner may lag at promotion. etcd itself requires 90% of the log."""


class Action(Enum):
    """An action on the cluster or on the new member's machine."""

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
    """One step of a replacement.

    Attributes:
        is_done: Returns whether the cluster shows that the step was done, by this process or anyone else.
        obstacle: Returns the reason why the step must wait, or "" if it can run now.
        text: A human-readable description.
    """

    act: Action
    is_done: Callable[[ClusterView, Exchange], bool]
    obstacle: Callable[[ClusterView, Exchange], str]
    text: str

    def described(self, exchange: Exchange) -> str:
        """Return ``text`` with the names of the two members."""
        return self.text.format(new=exchange.joins.name, old=exchange.old.name)


# -- completion checks ----------------------------------------------------------------------------------------------


def _is_added(view: ClusterView, exchange: Exchange) -> bool:
    return exchange.newcomer(view) is not None


def _is_started(view: ClusterView, exchange: Exchange) -> bool:
    new = exchange.newcomer(view)
    return exchange.stays or (new is not None and bool(new.name) and new.answers)


def _is_in_step(view: ClusterView, exchange: Exchange) -> bool:
    new, leader = exchange.newcomer(view), view.by_id(view.leader)
    if new is None or not new.is_learner:
        return True
    return leader is not None and leader.applied - new.applied <= IN_STEP


def _is_promoted(view: ClusterView, exchange: Exchange) -> bool:
    new = exchange.newcomer(view)
    return new is None or not new.is_learner


def _is_compared(view: ClusterView, exchange: Exchange) -> bool:
    return exchange.stays or exchange.compared or exchange.has_left(view)


def _is_handed_over(view: ClusterView, exchange: Exchange) -> bool:
    return exchange.has_left(view) or view.leader not in (0, exchange.leaver)


def _is_removed(view: ClusterView, exchange: Exchange) -> bool:
    return exchange.has_left(view)


def _is_complete(view: ClusterView, exchange: Exchange) -> bool:
    new = exchange.newcomer(view)
    return not exchange.completes or (new is not None and new.answers and not new.is_older)


# -- preconditions ----------------------------------------------------------------------------------------------------


def _may_add(view: ClusterView, exchange: Exchange) -> str:
    for each in view.members:
        if each.is_learner:
            return f"{each.shown} is a learner: promote or remove it first"
        if not each.answers and each.id != exchange.leaver:
            return f"{each.shown} does not answer"
    return "" if view.has_quorum_without(0) else "there is no quorum"


def _may_promote(view: ClusterView, exchange: Exchange) -> str:
    new = exchange.newcomer(view)
    if new is None or view.has_quorum_with(new.id):
        return ""
    return f"too few members answer for one more to vote: {_silent(view)} must come back"


def _may_hand_over(view: ClusterView, exchange: Exchange) -> str:
    return "" if successor(view, exchange) else "no other voter is in step to lead"


def _may_remove(view: ClusterView, exchange: Exchange) -> str:
    if not view.leader:
        return "there is no leader"
    if view.has_quorum_without(exchange.leaver):
        return ""
    return f"the others would have no quorum: {_silent(view)} must come back"


def _may_restart(view: ClusterView, exchange: Exchange) -> str:
    """Allow only one member to restart at a time, so that the other members keep serving."""
    new = exchange.newcomer(view)
    silent = [each.shown for each in view.members if not each.answers and each is not new]
    return f"{', '.join(silent)} must answer first" if silent else ""


def _at_any_time(view: ClusterView, exchange: Exchange) -> str:
    return ""


def _silent(view: ClusterView) -> str:
    return ", ".join(each.shown for each in view.members if not each.answers) or "nobody"


def successor(view: ClusterView, exchange: Exchange) -> MemberView | None:
    """Return the next leader: the new member if it is available, and otherwise the most up-to-date voter."""
    new = exchange.newcomer(view)
    fit = [each for each in view.voters if each.answers and each.id != exchange.leaver]
    return max(fit, key=lambda each: (new is not None and each.id == new.id, each.applied), default=None)


# -- the steps, in order ----------------------------------------------------------------------------------------------

STEPS = (
    ReplaceStep(Action.ADD, _is_added, _may_add, "{new} is added as a learner: it gets all data and has no vote"),
    ReplaceStep(Action.START, _is_started, _at_any_time, "{new} starts"),
    ReplaceStep(Action.CATCH_UP, _is_in_step, _at_any_time, "{new} catches up with the leader"),
    ReplaceStep(Action.PROMOTE, _is_promoted, _may_promote, "{new} is promoted: it votes"),
    ReplaceStep(Action.COMPARE, _is_compared, _at_any_time, "hashes of all members are compared at one revision"),
    ReplaceStep(Action.HAND_OVER, _is_handed_over, _may_hand_over, "{old} hands leadership over"),
    ReplaceStep(Action.REMOVE, _is_removed, _may_remove, "{old} is removed: its process ends by itself"),
    ReplaceStep(
        Action.RESTART,
        _is_complete,
        _may_restart,
        "{new} restarts, and says from now on which release it is",
    ),
)


def next_step(view: ClusterView, exchange: Exchange) -> ReplaceStep | None:
    """Return the first step that is not done, or None if the replacement is finished and the new member serves."""
    return next((step for step in STEPS if not step.is_done(view, exchange)), None)


def next_exchange(view: ClusterView, exchanges: Iterable[Exchange]) -> Exchange | None:
    """Return the one replacement to work on next, or None if all are finished.

    A replacement in progress comes first, followed by members that are down. The leader is last, so that leadership is
    transferred only once.
    """
    left = [each for each in exchanges if next_step(view, each) is not None]
    return min(left, key=lambda each: _turn(view, each), default=None)


def _turn(view: ClusterView, exchange: Exchange) -> tuple[bool, bool, bool, bool]:
    old, new = view.by_id(exchange.leaver), exchange.newcomer(view)
    has_begun, leads = new is not None, view.leader in (exchange.leaver, new and new.id)
    return old is not None, not has_begun, old is not None and old.answers, leads
