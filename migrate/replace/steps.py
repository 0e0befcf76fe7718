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


def _is_caught_up(view: ClusterView, exchange: Exchange) -> bool:
    new, leader = exchange.newcomer(view), view.by_id(view.leader)
    if new is None or not new.is_learner:
        return True
    return leader is not None and leader.applied - new.applied <= IN_STEP


def _is_promoted(view: ClusterView, exchange: Exchange) -> bool:
    new = exchange.newcomer(view)
    return new is None or not new.is_learner


def _is_compared(view: ClusterView, exchange: Exchange) -> bool:
    return exchange.stays or exchange.compared or exchange.has_left(view)


def _is_leadership_transferred(view: ClusterView, exchange: Exchange) -> bool:
    return exchange.has_left(view) or view.leader not in (0, exchange.leaver)


def _is_removed(view: ClusterView, exchange: Exchange) -> bool:
    return exchange.has_left(view)


def _is_complete(view: ClusterView, exchange: Exchange) -> bool:
    new = exchange.newcomer(view)
    return not exchange.completes or (new is not None and new.answers and not new.is_older)


# -- preconditions ----------------------------------------------------------------------------------------------------


def _add_blocker(view: ClusterView, exchange: Exchange) -> str:
    for each in view.members:
        if each.is_learner:
            return f"{each.shown} is a learner; promote or remove it first"
        if not each.answers and each.id != exchange.leaver:
            return f"{each.shown} does not respond"
    return "" if view.has_quorum_without(0) else "the cluster has no quorum"


def _promote_blocker(view: ClusterView, exchange: Exchange) -> str:
    new = exchange.newcomer(view)
    if new is None or view.has_quorum_with(new.id):
        return ""
    return f"promoting the learner would lose quorum; members that do not respond: {_unresponsive_names(view)}"


def _transfer_blocker(view: ClusterView, exchange: Exchange) -> str:
    return "" if successor(view, exchange) else "no other voting member is available to become the leader"


def _remove_blocker(view: ClusterView, exchange: Exchange) -> str:
    if not view.leader:
        return "the cluster has no leader"
    if view.has_quorum_without(exchange.leaver):
        return ""
    return f"removing the member would lose quorum; members that do not respond: {_unresponsive_names(view)}"


def _restart_blocker(view: ClusterView, exchange: Exchange) -> str:
    """Allow only one member to restart at a time, so that the other members keep serving."""
    new = exchange.newcomer(view)
    unresponsive = [each.shown for each in view.members if not each.answers and each is not new]
    return (
        f"cannot restart a member while these members do not respond: {', '.join(unresponsive)}" if unresponsive else ""
    )


def _no_blocker(view: ClusterView, exchange: Exchange) -> str:
    return ""


def _unresponsive_names(view: ClusterView) -> str:
    return ", ".join(each.shown for each in view.members if not each.answers) or "none"


def successor(view: ClusterView, exchange: Exchange) -> MemberView | None:
    """Return the next leader: the new member if it is available, and otherwise the most up-to-date voter."""
    new = exchange.newcomer(view)
    fit = [each for each in view.voters if each.answers and each.id != exchange.leaver]
    return max(fit, key=lambda each: (new is not None and each.id == new.id, each.applied), default=None)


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
    ReplaceStep(Action.REMOVE, _is_removed, _remove_blocker, "remove {old} from the cluster, which stops its process"),
    ReplaceStep(
        Action.RESTART,
        _is_complete,
        _restart_blocker,
        "restart {new} so that it reports its real version",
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
    remaining = [each for each in exchanges if next_step(view, each) is not None]
    return min(remaining, key=lambda each: _priority(view, each), default=None)


def _priority(view: ClusterView, exchange: Exchange) -> tuple[bool, bool, bool, bool]:
    old, new = view.by_id(exchange.leaver), exchange.newcomer(view)
    has_begun, leads = new is not None, view.leader in (exchange.leaver, new and new.id)
    return old is not None, not has_begun, old is not None and old.answers, leads
