"""Builds, validates and applies membership changes.

The rules are in docs/protocol/membership.md#order-of-checks. A change is validated again when it is applied, because
other changes may have been applied since it was proposed. A rejected change still occupies a log entry.
"""

from __future__ import annotations

import json
from typing import Final

from pyetcd.consensus.raft.conf_change import ConfChange, ConfChangeType
from pyetcd.errors import (
    MemberExists,
    MemberNotFound,
    MemberNotLearner,
    NotEnoughStarted,
    PeerURLExists,
    SingleVoterOnly,
    TooManyLearners,
)
from pyetcd.go_compat.json import go_json
from pyetcd.state.cluster.membership import MemberInfo, Membership

ADDING: Final = (ConfChangeType.ADD_NODE, ConfChangeType.ADD_LEARNER_NODE)


def addition(member: MemberInfo) -> ConfChange:
    """Return the membership change that adds ``member``, as a learner if ``member.is_learner`` is set."""
    kind = ConfChangeType.ADD_LEARNER_NODE if member.is_learner else ConfChangeType.ADD_NODE
    return ConfChange(kind, member.id, member.to_json())


def removal(member_id: int) -> ConfChange:
    return ConfChange(ConfChangeType.REMOVE_NODE, member_id)


def update(member_id: int, peer_urls: tuple[str, ...]) -> ConfChange:
    """Return the Raft configuration change that sets a member's peer URLs.

    This function does not validate them.
    """
    return ConfChange(ConfChangeType.UPDATE_NODE, member_id, MemberInfo(member_id, peer_urls).to_json())


def promotion(member_id: int) -> ConfChange:
    """Return the membership change that promotes a learner: an ADD_NODE change with isPromote in its context."""
    context = go_json({"id": member_id, "peerURLs": None, "isPromote": True})
    return ConfChange(ConfChangeType.ADD_NODE, member_id, context)


def is_promotion(change: ConfChange) -> bool:
    return change.type in ADDING and bool(json.loads(change.context).get("isPromote"))


def check(membership: Membership, change: ConfChange) -> None:
    """Raise an error if ``change`` is not valid for the current membership.

    Raises:
        StateConflict: If the change conflicts with the membership. The subclass gives the reason, such as
            MemberNotFound or PeerURLExists.
        NotEnoughStarted: If the change would remove the last voter.
        SingleVoterOnly: If the change would add a voter, but this server supports only one voter.
        LookupError: If the type of the change is not supported.
    """
    known = membership.members.get(change.node_id)
    if change.node_id in membership.removed:
        raise MemberNotFound
    if change.type in ADDING and not is_promotion(change):
        _check_addition(membership, change, known)
        return
    if known is None:
        raise MemberNotFound
    if change.type in ADDING:
        if not known.is_learner:
            raise MemberNotLearner
        if membership.single_voter_only:
            raise SingleVoterOnly
    elif change.type == ConfChangeType.UPDATE_NODE:
        _check_urls(membership, MemberInfo.from_json(change.context))
    elif change.type != ConfChangeType.REMOVE_NODE:
        raise LookupError(f"membership change {change.type} of member {change.node_id:x} is not supported")
    elif tuple(membership.conf_state().voters) == (change.node_id,):
        raise NotEnoughStarted


def _check_addition(membership: Membership, change: ConfChange, known: MemberInfo | None) -> None:
    if known is not None:
        raise MemberExists
    new = MemberInfo.from_json(change.context)
    _check_urls(membership, new)
    others = membership.members.values()
    if change.type == ConfChangeType.ADD_NODE:
        if membership.single_voter_only and not all(member.is_learner for member in others):
            raise SingleVoterOnly
    elif new.is_learner and sum(member.is_learner for member in others) >= membership.max_learners:
        raise TooManyLearners


def _check_urls(membership: Membership, changed: MemberInfo) -> None:
    taken = {url for member in membership.members.values() if member.id != changed.id for url in member.peer_urls}
    if not taken.isdisjoint(changed.peer_urls):
        raise PeerURLExists


def apply(membership: Membership, change: ConfChange) -> None:
    """Apply a change that has passed check()."""
    if change.type == ConfChangeType.REMOVE_NODE:
        membership.remove(change.node_id)
    elif change.type == ConfChangeType.UPDATE_NODE:
        membership.set_peer_urls(change.node_id, MemberInfo.from_json(change.context).peer_urls)
    elif is_promotion(change):
        membership.promote(change.node_id)
    else:
        membership.add(MemberInfo.from_json(change.context))
