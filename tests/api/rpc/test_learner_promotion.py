"""A rejected promotion is counted by its reason, whether a client or a peer requested it."""

from __future__ import annotations

import pytest

from pyetcd import errors
from pyetcd.api.http.peer_port import PeerHandlers
from pyetcd.api.http.response_writer import Request, Response
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.auth.store import AuthStore
from tests.api.rpc.auth_setup import AuthWorld

REFUSED_CALLERS: dict[type[errors.EtcdError], str] = {
    errors.UserEmpty: "auth: user name is empty",
    errors.InvalidAuthToken: "auth: invalid auth token",
    errors.PermissionDenied: "auth: permission denied",
    errors.AuthOldRevision: "auth: revision in header is old",
}


def ask_both(world: AuthWorld, id: int) -> None:
    answers: list[Response] = []
    world.call("Cluster/MemberPromote", rpc.MemberPromoteRequest(ID=id), user="root")
    peer = PeerHandlers(world.member, "3.7.1", strict=True)
    token = world.tokens["root"].decode()
    peer.promote(Request("POST", f"/members/promote/{id}", headers={"authorization": token}), answers.append)
    world.settle()
    assert len(answers) == 1


@pytest.mark.parametrize("error", REFUSED_CALLERS)
def test_unauthorized_promotion_is_counted_as_a_failure_with_the_auth_error_as_the_reason(
    error: type[errors.EtcdError], monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise error

    world = AuthWorld()
    world.enable()
    monkeypatch.setattr(AuthStore, "check_root", refuse)
    ask_both(world, 7)
    assert world.member.rejections.promotions == {REFUSED_CALLERS[error]: 2}


def test_promoting_an_unknown_member_increments_the_counter_of_failed_promotions() -> None:
    world = AuthWorld()
    world.enable()
    ask_both(world, 7)
    assert world.member.rejections.promotions == {"membership: ID not found": 2}
