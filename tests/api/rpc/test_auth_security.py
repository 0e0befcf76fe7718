"""Known authentication and authorization bypasses must fail."""

from __future__ import annotations

from typing import Any

import pytest

from pyetcd.pb import election_pb2 as election
from pyetcd.pb import lock_pb2 as lock
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.transport.http2.grpc_method import Code
from tests.api.rpc.auth_setup import AuthWorld

EMPTY = (Code.INVALID_ARGUMENT, "etcdserver: user name is empty")
DENIED = (Code.PERMISSION_DENIED, "etcdserver: permission denied")
INVALID = (Code.UNAUTHENTICATED, "etcdserver: invalid auth token")
MINE, ALL = b"a", b"\0"


@pytest.fixture
def world() -> AuthWorld:
    """Return a member on which ``u`` may read and write [a, c), ``r`` may only read, and ``w`` may only write.

    Only root may access the key z.
    """
    world = AuthWorld()
    for key in (b"a", b"b", b"z"):
        world.must("KV/Put", rpc.PutRequest(key=key, value=b"secret of " + key))
    for user, kind in (("u", 2), ("r", 0), ("w", 1)):
        world.allow(user, kind, b"a", b"c")
    world.enable()
    return world


def watch(world: AuthWorld, user: str | None, key: bytes, end: bytes, **fields: Any) -> Any:
    request = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=key, range_end=end, **fields))
    call = world.start("Watch/Watch", request, user=user)
    world.settle()
    assert call.open
    return call


# -- ranges -----------------------------------------------------------------------------------------------------

BEYOND = [
    (b"z", b""), (b"a", b"\0"), (b"a", b"c\0"), (b"a", b"d"), (b"`", b"c"), (b"\0", b"c"), (b"\0", b"\0"),
    (b"c", b""), (b"c", b"\0"), (b"b", b"\xff\xff"), (b"", b"c"),
]  # fmt: skip


@pytest.mark.parametrize(("key", "end"), [each for each in BEYOND if each[0]])
@pytest.mark.parametrize("method", ["KV/Range", "KV/RangeStream"])
def test_range_outside_the_permitted_keys_is_denied(world: AuthWorld, method: str, key: bytes, end: bytes) -> None:
    for extra in ({}, {"serializable": True}, {"count_only": True}, {"keys_only": True}, {"limit": 1}):
        assert world.call(method, rpc.RangeRequest(key=key, range_end=end, **extra), user="u") == DENIED


@pytest.mark.parametrize(("key", "end"), BEYOND)
def test_watch_outside_the_permitted_keys_is_denied(world: AuthWorld, key: bytes, end: bytes) -> None:
    """An open range end or an empty key must not be treated as an empty range."""
    call = watch(world, "u", key, end, start_revision=1, prev_kv=True)
    (answer,) = call.sent
    assert answer.created and answer.canceled and answer.watch_id == -1
    assert answer.cancel_reason == f"rpc error: code = PermissionDenied desc = {DENIED[1]}"
    world.must("KV/Put", rpc.PutRequest(key=b"z", value=b"new"))
    assert len(call.sent) == 1


def test_watch_with_a_missing_or_invalid_token_is_canceled(world: AuthWorld) -> None:
    request = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"a"))
    for headers, code, text in (
        ((), "InvalidArgument", EMPTY[1]), (((b"token", b""),), "Unauthenticated", INVALID[1]),
    ):  # fmt: skip
        call = world.start("Watch/Watch", request, headers=headers)
        world.settle()
        assert call.sent[0].cancel_reason == f"rpc error: code = {code} desc = {text}"
        assert call.open


def test_permitted_watch_receives_only_events_in_its_range(world: AuthWorld) -> None:
    call = watch(world, "r", b"a", b"c")
    world.must("KV/Put", rpc.PutRequest(key=b"b"))
    world.must("KV/Put", rpc.PutRequest(key=b"z"))
    world.settle()
    assert [event.kv.key for response in call.sent for event in response.events] == [b"b"]


# -- transactions -----------------------------------------------------------------------------------------------


def put(key: bytes, **fields: Any) -> rpc.RequestOp:
    return rpc.RequestOp(request_put=rpc.PutRequest(key=key, **fields))


def get(key: bytes, end: bytes = b"") -> rpc.RequestOp:
    return rpc.RequestOp(request_range=rpc.RangeRequest(key=key, range_end=end))


def delete(key: bytes, end: bytes = b"", **fields: Any) -> rpc.RequestOp:
    return rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=key, range_end=end, **fields))


def nested(*ops: rpc.RequestOp, depth: int = 1, **fields: Any) -> rpc.RequestOp:
    made = rpc.RequestOp(request_txn=rpc.TxnRequest(success=ops, **fields))
    for _ in range(depth - 1):
        made = rpc.RequestOp(request_txn=rpc.TxnRequest(failure=[made]))
    return made


TELLS = rpc.Compare(key=b"z", target=rpc.Compare.VALUE, result=rpc.Compare.GREATER, value=b"s")
TELLS_OF_ALL = rpc.Compare(key=b"a", range_end=b"\0", target=rpc.Compare.VERSION, result=rpc.Compare.GREATER)

WAYS: dict[str, rpc.TxnRequest] = {
    "a compare tells what it must not": rpc.TxnRequest(compare=[TELLS]),
    "an interval of compares too": rpc.TxnRequest(compare=[TELLS_OF_ALL]),
    "one among allowed ones": rpc.TxnRequest(compare=[rpc.Compare(key=b"a"), TELLS]),
    "a nested compare": rpc.TxnRequest(success=[nested(compare=[TELLS])]),
    "a nested compare in the branch not taken": rpc.TxnRequest(failure=[nested(compare=[TELLS])]),
    "a deep compare": rpc.TxnRequest(success=[nested(nested(compare=[TELLS]), depth=20)]),
    "a read in the other branch": rpc.TxnRequest(failure=[get(b"z")]),
    "a nested read": rpc.TxnRequest(success=[nested(get(b"a", b"\0"))]),
    "a nested write": rpc.TxnRequest(success=[nested(put(b"z"))]),
    "a deep write": rpc.TxnRequest(success=[nested(put(b"z"), depth=30)]),
    "a nested deletion": rpc.TxnRequest(success=[nested(delete(b"a", b"\0"))]),
    "a write behind an allowed one": rpc.TxnRequest(success=[put(b"a"), put(b"z")]),
}


@pytest.mark.parametrize("way", WAYS)
def test_transaction_outside_the_permitted_keys_is_denied(world: AuthWorld, way: str) -> None:
    before = world.member.store.revision
    assert world.call("KV/Txn", WAYS[way], user="u") == DENIED
    assert world.call("KV/Txn", WAYS[way]) == EMPTY
    assert world.member.store.revision == before


def test_prev_kv_and_compare_require_read_permission(world: AuthWorld) -> None:
    """A user with only write permission must not learn the stored value."""
    for method, request in (
        ("KV/Put", rpc.PutRequest(key=b"a", prev_kv=True)),
        ("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"a", prev_kv=True)),
        ("KV/Txn", rpc.TxnRequest(success=[put(b"a", prev_kv=True)])),
        ("KV/Txn", rpc.TxnRequest(success=[delete(b"a", prev_kv=True)])),
        ("KV/Txn", rpc.TxnRequest(success=[nested(delete(b"a", prev_kv=True))])),
        ("KV/Txn", rpc.TxnRequest(compare=[rpc.Compare(key=b"a")], success=[put(b"a")])),
    ):
        assert world.call(method, request, user="w") == DENIED
    assert not isinstance(world.call("KV/Put", rpc.PutRequest(key=b"a"), user="w"), tuple)


# -- leases -----------------------------------------------------------------------------------------------------


@pytest.fixture
def leased(world: AuthWorld) -> AuthWorld:
    """Attach root's key z to lease 5, and grant lease 6 without keys."""
    world.must("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=5, TTL=1000))
    world.must("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=6, TTL=1000))
    world.must("KV/Put", rpc.PutRequest(key=b"z", lease=5))
    return world


def test_attaching_a_key_to_a_lease_requires_write_permission_on_all_keys_of_the_lease(leased: AuthWorld) -> None:
    """Otherwise a user could attach a key to another user's lease and affect who can renew or revoke the lease."""
    assert leased.call("KV/Put", rpc.PutRequest(key=b"a", lease=5), user="u") == DENIED
    txn = rpc.TxnRequest(success=[nested(put(b"a", lease=5))])
    assert leased.call("KV/Txn", txn, user="u") == DENIED
    assert not isinstance(leased.call("KV/Put", rpc.PutRequest(key=b"a", lease=6), user="u"), tuple)


def test_revoking_or_renewing_a_lease_requires_write_permission_on_every_key_of_the_lease(leased: AuthWorld) -> None:
    leased.must("KV/Put", rpc.PutRequest(key=b"a", lease=6))
    assert leased.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=5), user="u") == DENIED
    assert leased.call("Lease/LeaseKeepAlive", rpc.LeaseKeepAliveRequest(ID=5), user="u") == DENIED
    assert leased.call("Lease/LeaseKeepAlive", rpc.LeaseKeepAliveRequest(ID=6), user="u").TTL == 1000
    leased.must("KV/Put", rpc.PutRequest(key=b"z", lease=6))
    assert leased.call("Lease/LeaseKeepAlive", rpc.LeaseKeepAliveRequest(ID=6), user="u") == DENIED
    assert leased.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=6), user="u") == DENIED


def test_keep_alive_stream_is_authorized_on_every_renewal(leased: AuthWorld) -> None:
    call = leased.start("Lease/LeaseKeepAlive", rpc.LeaseKeepAliveRequest(ID=6), user="u")
    assert call.sent[0].TTL == 1000
    leased.must("KV/Put", rpc.PutRequest(key=b"z", lease=6))
    call.session.message(rpc.LeaseKeepAliveRequest(ID=6).SerializeToString())
    assert call.status == DENIED and len(call.sent) == 1


def test_keep_alive_stream_fails_when_its_token_is_invalidated(leased: AuthWorld) -> None:
    call = leased.start("Lease/LeaseKeepAlive", rpc.LeaseKeepAliveRequest(ID=6), user="u")
    leased.must("Auth/UserChangePassword", rpc.AuthUserChangePasswordRequest(name="u", password="new"))
    call.session.message(rpc.LeaseKeepAliveRequest(ID=6).SerializeToString())
    assert call.status == INVALID


def test_lease_queries_do_not_reveal_keys_that_the_user_may_not_read(leased: AuthWorld) -> None:
    asked = rpc.LeaseTimeToLiveRequest(ID=5, keys=True)
    assert leased.call("Lease/LeaseTimeToLive", asked, user="u") == DENIED
    assert leased.call("Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=5), user="u").grantedTTL == 1000
    assert leased.call("Lease/LeaseLeases", user="u") == DENIED
    assert list(leased.must("Lease/LeaseTimeToLive", asked).keys) == [b"z"]
    assert leased.call("Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=99, keys=True), user="u").TTL == -1


# -- identity ---------------------------------------------------------------------------------------------------


def test_server_uses_the_first_token_header_when_a_request_has_several_token_or_authorization_headers(
    world: AuthWorld,
) -> None:
    get_z, root, user = rpc.RangeRequest(key=b"z"), world.tokens["root"], world.tokens["u"]
    cases: list[tuple[Any, Any]] = [
        (((b"token", user), (b"token", root)), DENIED),
        (((b"token", user), (b"authorization", root)), DENIED),
        (((b"authorization", root), (b"token", user)), DENIED),
        (((b"authorization", root), (b"token", b"")), INVALID),
        (((b"authorization", user),), DENIED),
        (((b"authorization", b"Bearer " + user),), DENIED),
        (((b"authorization", b"bearer " + root),), INVALID),
        (((b"authorization", b"Basic " + root),), INVALID),
        (((b"token", b" " + root),), INVALID),
        (((b"token", root + b"\n"),), INVALID),
        (((b"token", root[:-1]),), INVALID),
        (((b"token", root.swapcase()),), INVALID),
        (((b"grpcgateway-authorization", root),), EMPTY),
        (((b"username", b"root"),), EMPTY),
    ]
    for headers, answer in cases:
        assert world.call("KV/Range", get_z, headers=headers) == answer, headers
    for headers in (((b"token", root),), ((b"token", b"Bearer " + root),), ((b"authorization", b"Bearer " + root),)):
        assert world.call("KV/Range", get_z, headers=headers).count == 1


def test_client_certificate_authenticates_direct_requests_but_not_gateway_requests() -> None:
    names = {"now": "u"}
    world = AuthWorld(common_name=lambda call: names["now"])
    world.allow("u", 2, b"a")
    world.enable()
    get_a, get_z = rpc.RangeRequest(key=b"a"), rpc.RangeRequest(key=b"z")
    assert world.call("KV/Range", get_a).count == 0
    assert world.call("KV/Range", get_z) == DENIED
    assert world.call("KV/Range", get_a, headers=((b"grpcgateway-accept", b"*/*"),)) == EMPTY
    # A token takes precedence, even if it is invalid.
    assert world.call("KV/Range", get_a, headers=((b"token", b""),)) == INVALID
    assert world.call("KV/Range", get_z, user="root").count == 0
    for name, answer in (("nobody", DENIED), ("", DENIED), (None, EMPTY)):
        names["now"] = name  # type: ignore[assignment]
        assert world.call("KV/Range", get_a) == answer


def test_user_with_the_root_role_can_read_every_key(world: AuthWorld) -> None:
    """A user without roles is denied."""
    world.must("Auth/UserAdd", rpc.AuthUserAddRequest(name="admin", password="p"))
    world.must("Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user="admin", role="root"))
    world.must("Auth/UserAdd", rpc.AuthUserAddRequest(name="bare", password="p"))
    world.log_in("admin")
    world.log_in("bare")
    assert world.call("KV/Range", rpc.RangeRequest(key=b"\0", range_end=b"\0"), user="admin").count == 3
    assert world.call("KV/Range", rpc.RangeRequest(key=b"a"), user="bare") == DENIED


def test_recreated_role_is_not_granted_to_users_of_the_deleted_role(world: AuthWorld) -> None:
    world.must("Auth/RoleDelete", rpc.AuthRoleDeleteRequest(role="u"))
    world.must("Auth/RoleAdd", rpc.AuthRoleAddRequest(name="u"))
    permission = rpc.AuthRoleGrantPermissionRequest(name="u", perm={"key": b"\0", "range_end": b"\0"})
    world.must("Auth/RoleGrantPermission", permission)
    assert world.call("KV/Range", rpc.RangeRequest(key=b"a"), user="u") == DENIED


def test_token_of_a_deleted_user_is_invalid_for_a_recreated_user(world: AuthWorld) -> None:
    world.must("Auth/UserDelete", rpc.AuthUserDeleteRequest(name="u"))
    world.must("Auth/UserAdd", rpc.AuthUserAddRequest(name="u", password="other"))
    assert world.call("KV/Range", rpc.RangeRequest(key=b"a"), user="u") == INVALID


def test_user_without_a_password_cannot_authenticate_with_any_password(world: AuthWorld) -> None:
    world.must("Auth/UserAdd", rpc.AuthUserAddRequest(name="n", options={"no_password": True}))
    world.must("Auth/UserAdd", rpc.AuthUserAddRequest(name="e", password="x"))
    world.must("Auth/UserChangePassword", rpc.AuthUserChangePasswordRequest(name="e"))
    for name in ("n", "e", "", "root", "nobody"):
        for password in ("", "x", "\0"):
            answer = world.call("Auth/Authenticate", rpc.AuthenticateRequest(name=name, password=password))
            assert isinstance(answer, tuple), (name, password)


# -- internal requests of the member ----------------------------------------------------------------------------


def test_election_rpcs_require_permission_on_the_election_keys(world: AuthWorld) -> None:
    world.must("KV/Put", rpc.PutRequest(key=b"z/1", value=b"the leader"))
    for user, text in (("u", DENIED[1]), (None, EMPTY[1])):
        leader = world.call("Election/Leader", election.LeaderRequest(name=b"z"), user=user)
        assert leader == (Code.UNKNOWN, text)
        observed = world.start("Election/Observe", election.LeaderRequest(name=b"z"), user=user)
        world.must("KV/Put", rpc.PutRequest(key=b"z/1", value=b"again"))
        assert observed.sent == [] and not observed.open
    key = election.LeaderKey(name=b"z", key=b"z/1", rev=world.member.store.revision)
    for method, request in (
        ("Election/Proclaim", election.ProclaimRequest(leader=key, value=b"mine")),
        ("Election/Resign", election.ResignRequest(leader=key)),
    ):
        assert world.call(method, request, user="u") == (Code.UNKNOWN, DENIED[1])


def test_lock_and_unlock_require_write_permission(world: AuthWorld) -> None:
    world.must("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=5, TTL=1000))
    for name, verdict in ((b"z", True), (b"a", False)):
        answer = world.call("Lock/Lock", lock.LockRequest(name=name, lease=5), user="u")
        assert (answer == (Code.UNKNOWN, DENIED[1])) is verdict
    assert world.call("Lock/Unlock", lock.UnlockRequest(key=b"z"), user="u") == (Code.UNKNOWN, DENIED[1])
    assert world.call("Lock/Lock", lock.LockRequest(name=b"a")) == (Code.UNKNOWN, EMPTY[1])
