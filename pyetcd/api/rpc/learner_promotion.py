"""Promotes a learner to a voter. Any member accepts the request, but only the leader knows the learner's progress.

See docs/protocol/membership.md#promotion.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import partial
from typing import Final

from pyetcd.api.rpc.errors import status
from pyetcd.base.event_loop_interface import WaitingCall, abort_on_error
from pyetcd.errors import (
    AuthOldRevision,
    EtcdError,
    InvalidAuthToken,
    LearnerNotReady,
    MemberNotFound,
    MemberNotLearner,
    PermissionDenied,
    UserEmpty,
)
from pyetcd.member.member import Member
from pyetcd.member.peer_interface import Reply
from pyetcd.member.proposal import Done, Result
from pyetcd.state.apply.result import MembershipResult
from pyetcd.state.cluster import membership_changes
from pyetcd.state.cluster.membership import MemberInfo
from pyetcd.state.cluster.quorum import check_promotion

READY_FRACTION: Final = 0.9
"""The fraction of the leader's log that a learner must have before it can be promoted."""


_REASONS: Final[dict[type[EtcdError], str]] = {
    MemberNotFound: "membership: ID not found",
    MemberNotLearner: "membership: can only promote a learner member",
    UserEmpty: "auth: user name is empty",
    InvalidAuthToken: "auth: invalid auth token",
    PermissionDenied: "auth: permission denied",
    AuthOldRevision: "auth: revision in header is old",
}
"""The reasons whose text differs from the error message that a client receives."""


def rejection_reason(error: EtcdError) -> str:
    """Return the reason why a learner was not promoted.

    The wording is the same as in etcd's metrics and in etcd's responses to peers.
    """
    return _REASONS.get(type(error)) or status(error)[1]


def count_rejection(member: Member, error: EtcdError) -> None:
    """Increment the metric for rejected learner promotions.

    Only the member that decided to reject the promotion counts it. For a forwarded request, that member is the leader.
    """
    member.rejections.promotions[rejection_reason(error)] += 1


def promote(
    member: Member, id: int, done: Done, call: WaitingCall, *, strict: bool, authorization: str = ""
) -> Callable[[], None] | None:
    """Promote the learner with the member ID ``id`` to a voter.

    The callback ``done`` receives a MembershipResult or an EtcdError. ``call`` is the client's pending request, and
    ``authorization`` is the client's auth token. If this member is not the leader, it forwards the promotion and the
    token to the leader, and returns a function that cancels the forwarded request.
    """
    if member.leader != member.id:
        headers = {"Authorization": authorization} if authorization else {}
        on_response = abort_on_error(call, lambda reply: done(_result(reply)))
        return member.peers.post_to_leader(f"/members/promote/{id}", b"", on_response, headers)
    if id in member.membership.members:
        _promote_at_leader(member, id, done, call, strict, None)
    else:  # another member may already have applied and acknowledged the addition of this learner
        member.linearizable(partial(_promote_at_leader, member, id, done, call, strict), call)
    return None


def _promote_at_leader(
    member: Member, id: int, done: Done, call: WaitingCall, strict: bool, read_error: EtcdError | None
) -> None:
    try:
        if read_error is not None:
            raise read_error
        _check(member, id, strict)
    except EtcdError as error:
        _end(member, done, error)
    else:
        member.propose_conf_change(membership_changes.promotion(id), abort_on_error(call, partial(_end, member, done)))


def _end(member: Member, done: Done, result: Result) -> None:
    if isinstance(result, EtcdError):
        count_rejection(member, result)
    else:
        member.promotions += 1
    done(result)


def _check(member: Member, id: int, strict: bool) -> None:
    """Raise an EtcdError if the member ``id`` cannot be promoted now.

    The member must exist, and must have nearly all of the leader's log. If ``strict`` is true, the promotion must also
    leave enough started voters for a quorum.

    This function does not check that the member is a learner. The promotion of a voter fails later, when the membership
    change is applied.
    """
    if id not in member.membership.members:
        raise MemberNotFound
    matched = member.engine.matched()
    if matched.get(id, 0) < READY_FRACTION * matched[member.id]:
        shares = {
            "learner-ready-percent": matched.get(id, 0) / matched[member.id],
            "ready-percent-threshold": READY_FRACTION,
        }
        member.log.error("rejecting promote learner: learner is not ready", shares)
        raise LearnerNotReady
    if strict:
        check_promotion(member.membership)


def _result(reply: Reply | EtcdError) -> MembershipResult | EtcdError:
    if isinstance(reply, EtcdError):
        return reply
    if reply.status == 404:
        return MemberNotFound()
    if reply.status == 412:
        return LearnerNotReady() if b"in sync with leader" in reply.body else MemberNotLearner()
    return MembershipResult([MemberInfo.from_json(json.dumps(row).encode()) for row in json.loads(reply.body)])
