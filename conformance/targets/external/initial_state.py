"""Detect whether a test has changed the state of an external server, such as its members or users.

An external server is a server that the test suite did not start.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, fields, replace

import grpc
from google.protobuf.message import Message
from google.protobuf.text_format import MessageToString
from pyetcd.pb import rpc_pb2 as rpc

from ...terminal import pluralize
from ...wire.probe_endpoint import UNIMPLEMENTED, call_rpc, is_auth_enabled, list_members
from ..cleanup import list_keys, list_leases

Descriptions = Mapping[str, str]
"""Maps the name of each item to its description, which must not change."""


@dataclass(frozen=True)
class ServerBaseline:
    """The state of an already running server, such as its members, users and alarms, which a test must not change.

    ``keys`` is only the number of keys. That number is enough to detect leftover keys, because each test case starts
    with an empty store.
    """

    members: Descriptions = field(default_factory=dict)
    authentication: Descriptions = field(default_factory=dict)
    users: Descriptions = field(default_factory=dict)
    roles: Descriptions = field(default_factory=dict)
    alarms: Descriptions = field(default_factory=dict)
    downgrade: Descriptions = field(default_factory=dict)
    leases: Descriptions = field(default_factory=dict)
    keys: int = 0

    @property
    def contents(self) -> str:
        """A summary of the store's contents, such as ``3 keys, 1 lease``, or an empty string for an empty store."""
        counted = ((self.keys, "key"), (len(self.leases), "lease"))
        return ", ".join(pluralize(count, what) for count, what in counted if count)


ADVICE = {
    "members": "the tests do not change the cluster's membership; check the members with `etcdctl member list`",
    "authentication": (
        "if authentication was disabled before the tests, run `etcdctl --user root:PASSWORD auth disable`; otherwise, "
        "run `etcdctl auth enable`"
    ),
    "users": (
        "if the tests left an extra user, run `etcdctl user delete NAME`; if a user is missing, run `etcdctl user "
        "add` and `etcdctl user grant-role`"
    ),
    "roles": (
        "if the tests left an extra role, run `etcdctl role delete NAME`; if a role is missing, run `etcdctl role "
        "add` and `etcdctl role grant-permission`"
    ),
    "alarms": "clear the alarms with `etcdctl alarm disarm`",
    "downgrade": "the tests do not start or cancel downgrades; to cancel a downgrade, run `etcdctl downgrade cancel`",
    "leases": "revoke a lease with `etcdctl lease revoke ID`",
    "keys": "list the keys with `etcdctl get --prefix --keys-only ''`, and delete those that you do not need",
}


def read_baseline(channel: grpc.Channel) -> ServerBaseline:
    """Read the server's members, auth status, users, roles, alarms, downgrade status, leases and key count.

    This requires root permissions if authentication is enabled. Raises grpc.RpcError.
    """
    alarms = call_rpc(channel, "Maintenance/Alarm", rpc.AlarmRequest(), rpc.AlarmResponse, empty_if=UNIMPLEMENTED)
    status = call_rpc(channel, "Maintenance/Status", rpc.StatusRequest(), rpc.StatusResponse)
    down = status.downgradeInfo
    return replace(
        read_store(channel),
        members={f"{member.ID:x}": _text(member) for member in list_members(channel)},
        authentication={"authentication": "on"} if is_auth_enabled(channel) else {},
        users=_users(channel),
        roles=_roles(channel),
        alarms={_text(alarm): "" for alarm in alarms.alarms},
        downgrade={f"to {down.targetVersion}": ""} if down.enabled else {},
    )


def read_store(channel: grpc.Channel) -> ServerBaseline:
    """Read the server's key count and leases. Raises grpc.RpcError.

    The other fields of the returned ServerBaseline keep their default values.
    """
    everything = rpc.RangeRequest(key=b"\0", range_end=b"\0", count_only=True)
    # Either the count or the list can be wrong on a server under test.
    keys = call_rpc(channel, "KV/Range", everything, rpc.RangeResponse).count or len(list_keys(channel))
    return ServerBaseline(leases={f"{lease:x}": "" for lease in list_leases(channel)}, keys=keys)


def _users(channel: grpc.Channel) -> dict[str, str]:
    listed = call_rpc(
        channel, "Auth/UserList", rpc.AuthUserListRequest(), rpc.AuthUserListResponse, empty_if=UNIMPLEMENTED
    )
    return {
        name: " ".join(
            call_rpc(channel, "Auth/UserGet", rpc.AuthUserGetRequest(name=name), rpc.AuthUserGetResponse).roles
        )
        for name in listed.users
    }


def _roles(channel: grpc.Channel) -> dict[str, str]:
    listed = call_rpc(
        channel, "Auth/RoleList", rpc.AuthRoleListRequest(), rpc.AuthRoleListResponse, empty_if=UNIMPLEMENTED
    )
    found = {}
    for name in listed.roles:
        role = call_rpc(channel, "Auth/RoleGet", rpc.AuthRoleGetRequest(role=name), rpc.AuthRoleGetResponse)
        found[name] = " ".join(map(_text, role.perm))
    return found


def _text(message: Message) -> str:
    return MessageToString(message, as_one_line=True)


def describe_changes(before: ServerBaseline, after: ServerBaseline) -> Iterator[str]:
    """Yield a message for each kind of state that has changed, with advice on how to restore it."""
    for each in fields(ServerBaseline):
        old, new = getattr(before, each.name), getattr(after, each.name)
        if old != new:
            what = f"{old} before, {new} now" if isinstance(old, int) else ", ".join(_differences(old, new))
            yield f"{each.name}: {what} ({ADVICE[each.name]})"


def _differences(old: Descriptions, new: Descriptions) -> Iterator[str]:
    yield from (f"{name} was added" for name in new if name not in old)
    yield from (f"{name} was removed" for name in old if name not in new)
    both = [(name, old[name], new[name]) for name in old if name in new]
    yield from (f"{name} changed from {then!r} to {now!r}" for name, then, now in both if then != now)
