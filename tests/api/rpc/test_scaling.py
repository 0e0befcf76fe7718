"""The cost of every RPC must grow at most linearly, which is tested at one size and at four times that size.

The test counts the lines of Python that a member executes, with the WAL and database in memory. Four times the size may
need five times as many lines, whereas quadratic growth would need sixteen times as many. tests/bench/request_growth.py
measures the CPU time of the same requests.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import islice
from typing import Any, NamedTuple

import pytest

from pyetcd.pb import auth_pb2 as authpb
from pyetcd.pb import election_pb2 as election
from pyetcd.pb import lock_pb2 as lock
from pyetcd.pb import rpc_pb2 as rpc
from tests.api.rpc.auth_setup import AuthWorld
from tests.line_counter import LineCounter

TIMES, MOST = 4, 5
ROUNDS = 15

TTL = 100_000
USER, ROLE = "user", "role"
READWRITE: Any = 2
ALL = {"key": b"k", "range_end": b"l"}


# -- setup functions, which create data of a given size ---------------------------------------------------------------


def nothing(world: AuthWorld, size: int) -> None:
    """Set up requests that have no size. Their cost could depend only on the amount of stored data."""
    keys(world, size)


def keys(world: AuthWorld, size: int) -> None:
    for number in range(size):
        world.member.store.put(b"k%06d" % number, b"value %d" % (number % 7))


def updates(world: AuthWorld, size: int) -> None:
    """Update one key ``size`` times since the last compaction."""
    store = world.member.store
    for _ in range(3):
        store.put(b"k", b"v")
    world.must("KV/Compact", rpc.CompactionRequest(revision=store.revision, physical=True))
    for _ in range(size):
        store.put(b"k", b"v")


def overwritten(world: AuthWorld, size: int) -> None:
    """Write the keys twice, so that the first revisions have different values."""
    keys(world, size)
    keys(world, size)


def leases(world: AuthWorld, size: int) -> None:
    calls(world, "Lease/LeaseGrant", (rpc.LeaseGrantRequest(ID=id, TTL=TTL) for id in range(1, size + 1)))


def leased(world: AuthWorld, size: int) -> None:
    """Attach ``size`` keys to each of a few leases."""
    leases(world, 2 * ROUNDS)
    for id in range(1, ROUNDS + 1):
        puts = (rpc.PutRequest(key=b"k%d/%06d" % (id, number), lease=id) for number in range(size // 10))
        calls(world, "KV/Put", puts)


def watchers(world: AuthWorld, size: int) -> None:
    create = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=b"k"))
    calls(world, "Watch/Watch", [create] * size)


def permissions(world: AuthWorld, size: int) -> None:
    """Grant ``size`` permissions to the role of one user, and create the same number of other users and roles."""
    world.allow(USER, READWRITE, b"k")
    auth = world.auth
    for number in range(size):
        auth.add_role(f"role {number}")
        auth.add_user(rpc.AuthUserAddRequest(name=f"user {number}", options={"no_password": True}))
    # Add the permissions together, because each grant scans all existing permissions.
    perms = [authpb.Permission(key=b"k%06d" % number, permType=READWRITE) for number in range(size)]
    auth.roles[USER].keyPermission.extend(perms[:-1])
    auth.grant_permission(rpc.AuthRoleGrantPermissionRequest(name=USER, perm=perms[-1]))


def in_lock(world: AuthWorld, size: int) -> None:
    calls(world, "Lock/Lock", (lock.LockRequest(name=b"l", lease=id) for id in waiting(world, size)))


def candidates(world: AuthWorld, size: int) -> None:
    calls(world, "Election/Campaign", (election.CampaignRequest(name=b"e", lease=id) for id in waiting(world, size)))


def waiting(world: AuthWorld, size: int) -> range:
    """Grant the leases of the waiters and return their IDs. Lower IDs are reserved for the measured requests."""
    ids = range(2 * ROUNDS, 2 * ROUNDS + size)
    leases(world, ids.stop)
    return ids


def calls(world: AuthWorld, method: str, requests: Iterable[Any]) -> None:
    """Start all requests concurrently, and wait until the member is idle."""
    for request in requests:
        world.start(method, request)
    world.settle()


# -- requests ---------------------------------------------------------------------------------------------------------


def txn(size: int) -> Any:
    """Return a transaction with puts, ranges and comparisons. max_txn_ops does not limit these tests."""
    ops = [rpc.RequestOp(request_put=rpc.PutRequest(key=b"k%d" % number)) for number in range(size // 100)]
    compares = [rpc.Compare(key=b"k%d" % number) for number in range(size // 100)]
    return rpc.TxnRequest(compare=compares, success=ops, failure=ops)


def watch(revision: int) -> Any:
    return rpc.WatchRequest(create_request=rpc.WatchCreateRequest(start_revision=revision, **ALL))


def leader(world: AuthWorld) -> Any:
    return world.call("Election/Leader", election.LeaderRequest(name=b"e")).kv


def leader_key(world: AuthWorld) -> Any:
    kv = leader(world)
    return election.LeaderKey(name=b"e", key=kv.key, rev=kv.create_revision, lease=kv.lease)


class Row(NamedTuple):
    """One test case. ``request`` builds the request for a round (1, 2, …), and may use the member and the size."""

    method: str
    grows: Callable[[AuthWorld, int], None]
    request: Callable[[AuthWorld, int, int], Any]
    user: str | None = None
    size: int = 1000


def same(request: Any) -> Callable[[AuthWorld, int, int], Any]:
    return lambda world, size, round: request


def numbered(make: Callable[[int], Any]) -> Callable[[AuthWorld, int, int], Any]:
    return lambda world, size, round: make(round)


def in_line(method: str, request: Callable[[AuthWorld, int, int], Any]) -> Row:
    """Return a case with a short queue, because every waiter reads the entire queue."""
    return Row(method, in_lock if method.startswith("Lock") else candidates, request, size=100)


def permission(round: int) -> Any:
    return rpc.AuthRoleGrantPermissionRequest(name=USER, perm={"key": b"new %d" % round, "permType": READWRITE})


TABLE = [
    Row("KV/Range", keys, same(rpc.RangeRequest(**ALL))),
    Row("KV/Range", keys, same(rpc.RangeRequest(sort_order=2, sort_target=4, **ALL))),  # type: ignore[arg-type]
    Row("KV/Range", keys, same(rpc.RangeRequest(sort_order=1, sort_target=2, limit=1, **ALL))),  # type: ignore[arg-type]
    Row("KV/Range", overwritten, lambda world, size, round: rpc.RangeRequest(revision=size + 1, **ALL)),
    Row("KV/Range", updates, same(rpc.RangeRequest(key=b"k"))),
    Row("KV/RangeStream", keys, same(rpc.RangeRequest(**ALL))),
    Row("KV/Put", updates, same(rpc.PutRequest(key=b"k", prev_kv=True))),
    Row("KV/Put", watchers, same(rpc.PutRequest(key=b"k"))),
    Row("KV/Put", permissions, same(rpc.PutRequest(key=b"k")), USER, 500),
    Row("KV/DeleteRange", leased, numbered(lambda n: rpc.DeleteRangeRequest(key=b"k%d/" % n, range_end=b"k%d0" % n))),
    Row("KV/Txn", nothing, lambda world, size, round: txn(size)),
    Row("KV/Compact", updates, lambda world, size, round: rpc.CompactionRequest(revision=3 + size * round // 16)),
    Row("Watch/Watch", keys, same(watch(1))),
    Row("Watch/Watch", watchers, same(watch(0))),
    Row("Lease/LeaseGrant", leases, same(rpc.LeaseGrantRequest(TTL=TTL))),
    Row("Lease/LeaseRevoke", leased, numbered(lambda n: rpc.LeaseRevokeRequest(ID=n))),
    Row("Lease/LeaseKeepAlive", leases, numbered(lambda n: rpc.LeaseKeepAliveRequest(ID=n))),
    Row("Lease/LeaseTimeToLive", leased, numbered(lambda n: rpc.LeaseTimeToLiveRequest(ID=n, keys=True))),
    Row("Lease/LeaseLeases", leases, same(rpc.LeaseLeasesRequest())),
    Row("Cluster/MemberList", nothing, same(rpc.MemberListRequest())),
    Row("Cluster/MemberAdd", nothing, numbered(lambda n: rpc.MemberAddRequest(peerURLs=[f"http://h{n}:1"]))),
    Row("Cluster/MemberRemove", nothing, same(rpc.MemberRemoveRequest(ID=1))),
    Row("Cluster/MemberUpdate", nothing, same(rpc.MemberUpdateRequest(ID=1))),
    Row("Cluster/MemberPromote", nothing, same(rpc.MemberPromoteRequest(ID=1))),
    Row("Maintenance/Alarm", nothing, same(rpc.AlarmRequest())),
    Row("Maintenance/Status", nothing, same(rpc.StatusRequest())),
    Row("Maintenance/Defragment", nothing, same(rpc.DefragmentRequest())),
    Row("Maintenance/Hash", keys, same(rpc.HashRequest())),
    Row("Maintenance/HashKV", updates, same(rpc.HashKVRequest())),
    Row("Maintenance/HashKV", overwritten, same(rpc.HashKVRequest())),
    Row("Maintenance/Snapshot", keys, same(rpc.SnapshotRequest())),
    Row("Maintenance/MoveLeader", nothing, same(rpc.MoveLeaderRequest(targetID=1))),
    Row("Maintenance/Downgrade", nothing, same(rpc.DowngradeRequest(version="3.6"))),
    Row("Auth/AuthEnable", permissions, same(rpc.AuthEnableRequest()), None, 500),
    Row("Auth/AuthDisable", permissions, same(rpc.AuthDisableRequest()), None, 500),
    Row("Auth/AuthStatus", permissions, same(rpc.AuthStatusRequest()), None, 500),
    Row("Auth/Authenticate", permissions, same(rpc.AuthenticateRequest(name=USER, password="p")), USER, 500),
    Row("Auth/UserAdd", permissions, numbered(lambda n: rpc.AuthUserAddRequest(name=f"new {n}")), None, 500),
    Row("Auth/UserGet", permissions, same(rpc.AuthUserGetRequest(name=USER)), None, 500),
    Row("Auth/UserList", permissions, same(rpc.AuthUserListRequest()), None, 500),
    Row("Auth/UserDelete", permissions, numbered(lambda n: rpc.AuthUserDeleteRequest(name=f"user {n}")), None, 500),
    Row("Auth/UserChangePassword", permissions, same(rpc.AuthUserChangePasswordRequest(name=USER)), None, 500),
    Row("Auth/UserGrantRole", permissions, numbered(
        lambda n: rpc.AuthUserGrantRoleRequest(user=USER, role=f"role {n}")), None, 500),
    Row("Auth/UserRevokeRole", permissions, same(rpc.AuthUserRevokeRoleRequest(name=USER, role="none")), None, 500),
    Row("Auth/RoleAdd", permissions, numbered(lambda n: rpc.AuthRoleAddRequest(name=f"new {n}")), None, 500),
    Row("Auth/RoleGet", permissions, same(rpc.AuthRoleGetRequest(role=USER)), None, 500),
    Row("Auth/RoleList", permissions, same(rpc.AuthRoleListRequest()), None, 500),
    Row("Auth/RoleDelete", permissions, numbered(lambda n: rpc.AuthRoleDeleteRequest(role=f"role {n}")), None, 500),
    Row("Auth/RoleGrantPermission", permissions, numbered(permission), None, 500),
    Row("Auth/RoleRevokePermission", permissions, numbered(
        lambda n: rpc.AuthRoleRevokePermissionRequest(role=USER, key=b"k%06d" % n)), None, 500),
    in_line("Lock/Lock", numbered(lambda n: lock.LockRequest(name=b"l", lease=n))),
    in_line("Lock/Unlock", numbered(lambda n: lock.UnlockRequest(key=b"l/%x" % (2 * ROUNDS + n - 1)))),
    in_line("Election/Campaign", numbered(lambda n: election.CampaignRequest(name=b"e", lease=n))),
    in_line("Election/Leader", same(election.LeaderRequest(name=b"e"))),
    in_line("Election/Observe", same(election.LeaderRequest(name=b"e"))),
    in_line("Election/Proclaim", lambda world, size, n: election.ProclaimRequest(leader=leader_key(world))),
    in_line("Election/Resign", lambda world, size, n: election.ResignRequest(leader=leader_key(world))),
]  # fmt: skip


def log_in(world: AuthWorld, user: str) -> None:
    """Enable authentication, and get an auth token for one user."""
    world.must("Auth/UserAdd", rpc.AuthUserAddRequest(name="root", password="r"))
    world.must("Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root"))
    world.must("Auth/AuthEnable")
    world.log_in(user)


def prepared_calls(row: Row, size: int) -> Iterator[Callable[[], None]]:
    """Set up a member, and yield a function for each round that makes the member serve the row's request."""
    world = AuthWorld()
    row.grows(world, size)
    if row.user is not None:
        log_in(world, row.user)

    def call(request: Any) -> None:
        world.start(row.method, request, user=row.user)
        world.settle()

    for round in range(1, ROUNDS + 1):
        yield partial(call, row.request(world, size, round))


def growth(row: Row) -> float:
    """Return the ratio of lines between the sizes. The cheapest of three rounds excludes one-time work."""
    small, large = (min(map(lines, islice(prepared_calls(row, size), 3))) for size in (row.size, TIMES * row.size))
    return large / small


def lines(call: Callable[[], None]) -> int:
    with LineCounter() as counter:
        call()
    return counter.lines


@pytest.mark.all
@pytest.mark.parametrize("row", TABLE, ids=lambda row: f"{row.method}-{row.grows.__name__}")
def test_request_four_times_as_large_executes_at_most_five_times_as_many_lines(row: Row) -> None:
    assert growth(row) <= MOST


def test_request_with_quadratic_work_exceeds_the_limit() -> None:
    def compare_all_keys_once_per_key(world: AuthWorld, size: int, round: int) -> Any:
        return rpc.TxnRequest(compare=[rpc.Compare(target="VERSION", version=1, **ALL)] * size)

    assert growth(Row("KV/Txn", keys, compare_all_keys_once_per_key, size=20)) > 2 * MOST


def test_scaling_tests_cover_every_rpc() -> None:
    known = {path.rpartition(".")[2] for path in AuthWorld().methods}
    assert {row.method for row in TABLE} == known
