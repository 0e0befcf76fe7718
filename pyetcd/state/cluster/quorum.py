"""Rejects a membership change that would endanger the quorum, before the change is proposed.

The rules are in docs/protocol/membership.md#order-of-checks. The --strict-reconfig-check rules depend on which members
have started, and on which members are connected to the member that received the request.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyetcd.errors import NotEnoughStarted, UnhealthyCluster
from pyetcd.state.cluster.membership import MemberInfo, Membership

ActiveFor = Callable[[int], float]
"""A function that returns the seconds for which a member has been reachable, or 0 if it is unreachable.

For these checks, the value for the local member is infinite.
"""
HEALTHY_SECONDS: Final = 5.0
"""Seconds for which another member must have been connected to count as healthy."""


def quorum(voters: int) -> int:
    """Return the quorum size for a cluster with the given number of voting members."""
    return voters // 2 + 1


def check_addition(membership: Membership, new: MemberInfo, active_for: ActiveFor) -> None:
    """Raise an error if adding a member would put the quorum at risk.

    If the cluster has only one voter and that voter has started, the addition is always allowed. Otherwise, the checks
    use the quorum that the cluster would need with one more voter.

    Args:
        new: The member to add.
        active_for: A function that returns how many seconds a member has been reachable.

    Raises:
        NotEnoughStarted: If the new member is a voter, and fewer than a quorum of the voters have started.
        UnhealthyCluster: If the cluster has several voters, and fewer than a quorum of them are connected.
    """
    voters = _voters(membership)
    if len(voters) == 1 and voters[0].name:
        return
    if not new.is_learner and _started(voters) < quorum(len(voters) + 1):
        raise NotEnoughStarted
    if len(voters) > 1 and _healthy(voters, active_for) < quorum(len(voters) + 1):
        raise UnhealthyCluster


def check_removal(membership: Membership, member_id: int, active_for: ActiveFor, *, strict: bool) -> None:
    """Raise NotEnoughStarted or UnhealthyCluster if removing the member ``member_id`` would put the quorum at risk.

    A learner can always be removed. Removing the last voter always raises NotEnoughStarted. If ``strict`` is true, the
    removal of any other voter must pass two checks:

    - A quorum of the remaining voters must have started. Otherwise, NotEnoughStarted is raised.
    - A quorum of the remaining voters must be connected. Otherwise, UnhealthyCluster is raised. This check is skipped
      if the member to remove is unreachable, because the removal then cannot reduce the number of connected voters.
    """
    leaving = membership.members.get(member_id)
    if leaving is not None and leaving.is_learner:
        return
    voters = _voters(membership)
    staying = [voter for voter in voters if voter.id != member_id]
    if not staying or (strict and _started(staying) < quorum(len(staying))):
        raise NotEnoughStarted
    if strict and active_for(member_id) and _healthy(voters, active_for) - 1 < 1 + (len(voters) - 1) // 2:
        raise UnhealthyCluster


def check_promotion(membership: Membership) -> None:
    """Raise NotEnoughStarted if promoting a learner would leave too few started voters for a quorum.

    The learner counts as started.
    """
    voters = _voters(membership)
    if _started(voters) + 1 < quorum(len(voters) + 1):
        raise NotEnoughStarted


def _voters(membership: Membership) -> list[MemberInfo]:
    return [member for member in membership.members.values() if not member.is_learner]


def _started(members: list[MemberInfo]) -> int:
    return sum(bool(member.name) for member in members)


def _healthy(members: list[MemberInfo], active_for: ActiveFor) -> int:
    return sum(active_for(member.id) > HEALTHY_SECONDS for member in members)
