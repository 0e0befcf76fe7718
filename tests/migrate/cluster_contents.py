"""Capture everything that a client can see in a cluster, so that a test can check that nothing changed."""

from __future__ import annotations

from dataclasses import dataclass, field, fields
from typing import Any

from pyetcd.pb import rpc_pb2 as rpc
from tests.migrate.workload import LEASE, Client

AUTH = "/etcdserverpb.Auth/"
ALARM = "/etcdserverpb.Maintenance/Alarm"
AuthState = tuple[bool, dict[str, list[str]], dict[str, list[str]]]
"""Whether authentication is enabled, the roles of each user, and the permissions of each role."""


@dataclass(frozen=True)
class ClusterContents:
    """The contents of a cluster.

    Any change to its keys, leases, users, compaction or alarms makes two captures unequal.
    """

    cluster: int
    revision: int
    compacted: int
    keys: list[str]
    leases: dict[int, tuple[int, list[bytes]]]  # the granted TTL and the keys, by lease ID
    people: AuthState
    auth_revision: int
    alarms: list[str]
    seconds_left: dict[int, int] = field(compare=False)  # remaining TTLs, which decrease on their own


class Bystander:
    """An unrelated cluster that must not change after this object is created."""

    def __init__(self, endpoint: str) -> None:
        self.endpoint = endpoint
        self._before = capture_contents(Client(endpoint))

    def check(self) -> None:
        now = capture_contents(Client(self.endpoint))
        names = [each.name for each in fields(ClusterContents) if each.compare and each.name != "keys"]
        changes = {name: (getattr(self._before, name), getattr(now, name)) for name in names}
        assert now == self._before, f"the cluster at {self.endpoint} was modified: {changes}"
        renewed = [each for each, left in now.seconds_left.items() if left > self._before.seconds_left[each]]
        assert not renewed, f"leases were renewed in the cluster at {self.endpoint}: {renewed}"


def capture_contents(client: Client) -> ClusterContents:
    everything = client.get_all()
    ids = client.call(LEASE + "LeaseLeases", rpc.LeaseLeasesRequest(), rpc.LeaseLeasesResponse).leases
    leases = {each.ID: client.time_to_live(each.ID) for each in ids}
    return ClusterContents(
        cluster=everything.header.cluster_id,
        revision=everything.header.revision,
        compacted=client.hash_kv().compact_revision,
        keys=[str(kv) for kv in everything.kvs],
        leases={each: (lease.grantedTTL, sorted(lease.keys)) for each, lease in leases.items()},
        people=people(client),
        auth_revision=client.call(AUTH + "AuthStatus", rpc.AuthStatusRequest(), rpc.AuthStatusResponse).authRevision,
        alarms=alarms(client),
        seconds_left={each: lease.TTL for each, lease in leases.items()},
    )


def people(client: Client) -> AuthState:
    def ask(name: str, request: Any, answer: Any) -> Any:
        return client.call(AUTH + name, request, answer)

    def roles_of(user: str) -> list[str]:
        return list(ask("UserGet", rpc.AuthUserGetRequest(name=user), rpc.AuthUserGetResponse).roles)

    def permissions_of(role: str) -> list[str]:
        return [str(each) for each in ask("RoleGet", rpc.AuthRoleGetRequest(role=role), rpc.AuthRoleGetResponse).perm]

    users = ask("UserList", rpc.AuthUserListRequest(), rpc.AuthUserListResponse).users
    roles = ask("RoleList", rpc.AuthRoleListRequest(), rpc.AuthRoleListResponse).roles
    enabled = ask("AuthStatus", rpc.AuthStatusRequest(), rpc.AuthStatusResponse).enabled
    return enabled, {user: roles_of(user) for user in users}, {role: permissions_of(role) for role in roles}


def alarms(client: Client) -> list[str]:
    return [str(each) for each in client.call(ALARM, rpc.AlarmRequest(), rpc.AlarmResponse).alarms]


def write_sample_data(client: Client, name: str, keys: int) -> None:
    """Write sample data: keys with several versions, a lease with a key, and a user with a role."""
    for n in range(keys):
        client.put(b"/%s/%d" % (name.encode(), n % 50), b"%s %d" % (name.encode(), n))
    lease = client.grant(3600)
    client.put(b"/%s/held" % name.encode(), b"1", lease)
    nameless = rpc.AuthUserAddRequest(name=name)
    nameless.options.no_password = True
    client.call(AUTH + "UserAdd", nameless, rpc.AuthUserAddResponse)
    client.call(AUTH + "RoleAdd", rpc.AuthRoleAddRequest(name="readers"), rpc.AuthRoleAddResponse)
    grant = rpc.AuthRoleGrantPermissionRequest(name="readers")
    grant.perm.key = b"/"
    client.call(AUTH + "RoleGrantPermission", grant, rpc.AuthRoleGrantPermissionResponse)
    request = rpc.AuthUserGrantRoleRequest(user=name, role="readers")
    client.call(AUTH + "UserGrantRole", request, rpc.AuthUserGrantRoleResponse)
