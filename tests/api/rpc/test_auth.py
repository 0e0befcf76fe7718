"""The Auth service: the password worker, Raft log entries, retries, token expiry and restarts."""

from __future__ import annotations

from base64 import b64decode
from typing import Any

import pytest

from pyetcd.api.rpc import password_worker
from pyetcd.errors import PermissionDenied
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply import entry_codec
from pyetcd.state.auth.caller_identity import Caller
from pyetcd.state.auth.passwords import verify_password
from pyetcd.state.auth.store import AuthStore
from pyetcd.state.auth.tokens import NoTokens
from pyetcd.transport.http2.grpc_method import Code
from tests.api.rpc.auth_setup import PASSWORD, TOKEN_TTL, AuthWorld

FAILED = (Code.INVALID_ARGUMENT, "etcdserver: authentication failed, invalid user ID or password")
OLD = (Code.INVALID_ARGUMENT, "etcdserver: revision of auth store is old")
EMPTY = (Code.INVALID_ARGUMENT, "etcdserver: user name is empty")
INVALID = (Code.UNAUTHENTICATED, "etcdserver: invalid auth token")
DENIED = (Code.PERMISSION_DENIED, "etcdserver: permission denied")


@pytest.fixture
def world() -> AuthWorld:
    """Return a member with a user ``u`` that may write the keys a to c."""
    world = AuthWorld()
    world.allow("u", 2, b"a", b"c")
    world.enable()
    return world


def entries(world: AuthWorld) -> list[tuple[str, Any, Caller]]:
    return [entry_codec.decode(each.data) for each in world.world.log.entries if each.data and each.type == 0]


def login(world: AuthWorld, name: str, password: str) -> Any:
    return world.call("Auth/Authenticate", rpc.AuthenticateRequest(name=name, password=password))


# -- Raft log entries -------------------------------------------------------------------------------------------


def test_plaintext_passwords_never_reach_the_wal(world: AuthWorld) -> None:
    secrets = ["hunter2", "correct horse", "not for logging"]
    world.must("Auth/UserAdd", rpc.AuthUserAddRequest(name="s", password=secrets[0]))
    world.must("Auth/UserChangePassword", rpc.AuthUserChangePasswordRequest(name="s", password=secrets[1]))
    no_password = rpc.AuthUserAddRequest(name="n", password=secrets[2], options={"no_password": True})
    world.must("Auth/UserAdd", no_password)
    login(world, "s", secrets[1])
    login(world, "s", secrets[0])
    written = b"".join(each.data for each in world.world.log.entries)
    assert not [secret for secret in secrets if secret.encode() in written]
    added = next(message for field, message, _ in entries(world) if field == "auth_user_add" and message.name == "s")
    assert added.password == "" and verify_password(secrets[0].encode(), b64decode(added.hashedPassword))


def test_raft_entries_record_the_user_and_auth_revision(world: AuthWorld) -> None:
    world.call("KV/Put", rpc.PutRequest(key=b"a"), user="u")
    world.call("KV/Put", rpc.PutRequest(key=b"a"))
    revision = world.auth.revision
    named = [caller for field, _, caller in entries(world) if field == "put"]
    assert named == [Caller("u", revision), Caller("", 0)]


def test_replaying_the_log_makes_the_same_authorization_decisions(world: AuthWorld) -> None:
    """Denied entries stay denied, permitted entries stay permitted, and no token survives."""
    world.must("KV/Put", rpc.PutRequest(key=b"z", value=b"1"))
    for key in (b"a", b"z"):
        world.call("KV/Put", rpc.PutRequest(key=key, value=b"u"), user="u")
        world.call("KV/Put", rpc.PutRequest(key=key, value=b"nobody"))
    store = world.member.store
    kept = {key: store.get(key) for key in (b"a", b"z")}
    log, users = list(world.world.log.entries), dict(world.auth.users)
    fresh = AuthWorld()
    for entry in log:
        if entry.data and entry.type == 0:
            field, message, caller = entry_codec.decode(entry.data)
            fresh.member.machine.apply(field, message, 0.0, caller, entry.index)
    assert {key: fresh.member.store.get(key) for key in kept} == kept
    assert fresh.auth.users == users and fresh.auth.revision == world.auth.revision and fresh.auth.enabled


def test_auth_store_reloads_the_saved_users_roles_and_permissions_from_the_backend(world: AuthWorld) -> None:
    back = AuthStore(world.world.backend, NoTokens())
    back.load()
    assert (back.enabled, back.revision) == (True, world.auth.revision)
    assert (back.users, back.roles) == (world.auth.users, world.auth.roles)
    with pytest.raises(PermissionDenied):
        back.check_read(Caller("u", back.revision), b"z")
    back.check_read(Caller("u", back.revision), b"a")


# -- the password worker ----------------------------------------------------------------------------------------


def test_other_requests_continue_while_passwords_are_hashed(world: AuthWorld) -> None:
    storm = [world.start("Auth/Authenticate", rpc.AuthenticateRequest(name="u", password=PASSWORD)) for _ in range(100)]
    put = world.start("KV/Put", rpc.PutRequest(key=b"a"), user="u")
    world.world.settle()  # steps the event loop and the disk, but not the password worker
    assert put.status == (0, "")
    assert [call.status for call in storm] == [None] * 100
    world.settle()
    assert {call.status for call in storm} == {(0, "")}
    assert len({call.sent[0].token for call in storm}) == 100


def test_authenticate_requests_are_answered_in_arrival_order(world: AuthWorld) -> None:
    calls = [world.start("Auth/Authenticate", rpc.AuthenticateRequest(name="u", password=PASSWORD)) for _ in range(9)]
    world.settle()
    indexes = [int(call.sent[0].token.partition(".")[2]) for call in calls]
    assert indexes == sorted(indexes)


def test_canceled_authenticate_skips_the_password_check(world: AuthWorld, monkeypatch: pytest.MonkeyPatch) -> None:
    compared: list[bytes] = []

    def compare(password: bytes, stored: bytes) -> bool:
        compared.append(password)
        return True

    monkeypatch.setattr(password_worker, "verify_password", compare)
    calls = [world.start("Auth/Authenticate", rpc.AuthenticateRequest(name="u", password=str(n))) for n in range(3)]
    calls[1].reset()
    before = len(world.world.log.entries)
    world.settle()
    assert compared == [b"0", b"2"]
    assert len(world.world.log.entries) == before + 2


def test_authenticate_is_rejected_when_password_queue_is_full(
    world: AuthWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(password_worker, "MAX_QUEUED_JOBS", 2)
    calls = [world.start("Auth/Authenticate", rpc.AuthenticateRequest(name="u", password=PASSWORD)) for _ in range(3)]
    assert calls[2].status == (Code.UNKNOWN, "etcdserver: too many requests")
    world.settle()
    assert [call.status for call in calls[:2]] == [(0, "")] * 2
    assert not isinstance(login(world, "u", PASSWORD), tuple)


def test_queued_authenticate_requests_fail_when_the_server_stops(world: AuthWorld) -> None:
    calls = [world.start("Auth/Authenticate", rpc.AuthenticateRequest(name="u", password="x")) for _ in range(3)]
    world.passwords.close()
    world.settle()
    stopped = (Code.UNAVAILABLE, "etcdserver: server stopped")
    assert [call.status for call in calls] == [stopped] * 3
    assert login(world, "u", PASSWORD) == stopped


# -- authentication during concurrent changes -------------------------------------------------------------------


def test_authenticate_fails_if_the_password_changes_concurrently(world: AuthWorld) -> None:
    call = world.start("Auth/Authenticate", rpc.AuthenticateRequest(name="u", password=PASSWORD))
    assert world.worker.step()  # the password has been checked and is correct
    change = rpc.AuthUserChangePasswordRequest(name="u", hashedPassword="eA==")
    world.start("Auth/UserChangePassword", change, user="root")
    world.settle()
    assert call.status == FAILED


def test_authenticate_is_retried_and_succeeds_after_an_unrelated_auth_change(world: AuthWorld) -> None:
    call = world.start("Auth/Authenticate", rpc.AuthenticateRequest(name="u", password=PASSWORD))
    assert world.worker.step()
    world.start("Auth/RoleAdd", rpc.AuthRoleAddRequest(name="another"), user="root")
    world.settle()
    token = call.sent[0].token.encode()
    assert world.call("KV/Range", rpc.RangeRequest(key=b"a"), headers=((b"token", token),)).count == 0
    attempts = [message for field, message, _ in entries(world) if field == "authenticate" and message.name == "u"]
    assert len(attempts) == 3  # one attempt during setup, one outdated attempt and one successful retry


def test_authenticate_fails_if_the_user_is_deleted_concurrently(world: AuthWorld) -> None:
    call = world.start("Auth/Authenticate", rpc.AuthenticateRequest(name="u", password=PASSWORD))
    world.start("Auth/UserDelete", rpc.AuthUserDeleteRequest(name="u"), user="root")
    world.settle()
    assert call.status == FAILED


def test_authenticate_fails_if_auth_is_disabled_concurrently(world: AuthWorld) -> None:
    call = world.start("Auth/Authenticate", rpc.AuthenticateRequest(name="u", password=PASSWORD))
    world.start("Auth/AuthDisable", user="root")
    world.settle()
    assert call.status == (Code.FAILED_PRECONDITION, "etcdserver: authentication is not enabled")


# -- tokens -----------------------------------------------------------------------------------------------------


def test_token_stays_valid_while_used_and_expires_when_idle(world: AuthWorld) -> None:
    get = rpc.RangeRequest(key=b"a")
    for _ in range(4):
        world.elapse(TOKEN_TTL * 0.9)
        assert world.call("KV/Range", get, user="u").count == 0
    world.elapse(TOKEN_TTL + 1)
    assert world.call("KV/Range", get, user="u") == INVALID
    world.log_in("u")
    assert world.call("KV/Range", get, user="u").count == 0


@pytest.mark.parametrize(
    ("method", "request_"),
    [
        ("Auth/UserChangePassword", rpc.AuthUserChangePasswordRequest(name="u", password=PASSWORD)),
        ("Auth/UserDelete", rpc.AuthUserDeleteRequest(name="u")),
    ],
)
def test_password_change_and_user_deletion_invalidate_tokens(world: AuthWorld, method: str, request_: Any) -> None:
    world.must(method, request_)
    assert world.call("KV/Range", rpc.RangeRequest(key=b"a"), user="u") == INVALID
    assert not isinstance(world.call("KV/Range", rpc.RangeRequest(key=b"a"), user="root"), tuple)


def test_role_changes_apply_immediately_to_existing_tokens(world: AuthWorld) -> None:
    get = rpc.RangeRequest(key=b"a")
    assert world.call("KV/Range", get, user="u").count == 0
    world.must("Auth/UserRevokeRole", rpc.AuthUserRevokeRoleRequest(name="u", role="u"))
    assert world.call("KV/Range", get, user="u") == DENIED
    world.must("Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user="u", role="u"))
    assert world.call("KV/Range", get, user="u").count == 0


def test_write_fails_if_roles_change_before_the_write_is_applied(world: AuthWorld) -> None:
    """The write is proposed at one auth revision and applied at the next."""
    change = world.start("Auth/RoleAdd", rpc.AuthRoleAddRequest(name="another"), user="root")
    put = world.start("KV/Put", rpc.PutRequest(key=b"a"), user="u")
    world.settle()
    assert change.status == (0, "")
    assert put.status == OLD
    assert world.call("KV/Put", rpc.PutRequest(key=b"a"), user="u").header.revision == 2


def test_anonymous_write_fails_if_auth_is_enabled_before_the_write_is_applied(world: AuthWorld) -> None:
    world.must("Auth/AuthDisable")
    enable = world.start("Auth/AuthEnable")
    put = world.start("KV/Put", rpc.PutRequest(key=b"a"))
    world.settle()
    assert enable.status == (0, "")
    assert put.status == EMPTY


def test_large_range_request_fails_if_the_auth_revision_changes_before_it_finishes(world: AuthWorld) -> None:
    fill = [rpc.RequestOp(request_put=rpc.PutRequest(key=b"a%05d" % n, value=b"v" * 100)) for n in range(128)]
    for base in range(0, 128 * 40, 128):
        for n, op in enumerate(fill):
            op.request_put.key = b"a%05d" % (base + n)
        world.must("KV/Txn", rpc.TxnRequest(success=fill))
    everything = rpc.RangeRequest(key=b"a", range_end=b"b", sort_order=2)  # type: ignore[arg-type]
    call = world.start("KV/Range", everything, user="u")
    while call.status is None:  # change the auth store between the first time slice and the last
        world.auth.add_role(f"r{world.auth.revision}")
        turn = world.world.loop.turns
        assert turn
        turn.popleft()()
    assert call.status == OLD


def test_range_stream_fails_if_the_auth_revision_changes_before_it_finishes(world: AuthWorld) -> None:
    for n in range(15):
        world.must("KV/Put", rpc.PutRequest(key=b"a%02d" % n))
    call = world.start("KV/RangeStream", rpc.RangeRequest(key=b"a", range_end=b"b"), user="u")
    world.auth.add_role("another")
    world.settle()
    assert call.status == OLD
    assert sum(len(each.range_response.kvs) for each in call.sent) == 15


# -- lease expiry -----------------------------------------------------------------------------------------------


def test_server_acts_as_root_to_revoke_an_expired_lease_if_auth_is_enabled(world: AuthWorld) -> None:
    world.must("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=3, TTL=2))
    world.must("KV/Put", rpc.PutRequest(key=b"z", lease=3))
    world.expiry.start()
    for _ in range(10):
        world.elapse(0.5)
    assert world.must("KV/Range", rpc.RangeRequest(key=b"z")).count == 0
    assert entries(world)[-1][0] == "lease_revoke" and entries(world)[-1][2].username == "root"
