"""Read and compare the users and roles of clusters."""

from __future__ import annotations

from typing import Any

from pyetcd.pb import mirror_pb2 as mirror
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.auth import AUTH, accepts_password_hashes
from pyetcd.remote_cluster.client import ClusterClient

BCRYPT_SALT_END = 29


def can_replicate_users(prefix: bytes, source: ClusterClient, standby: ClusterClient | None = None) -> bool:
    """Return whether a move can replicate users and roles. Without ``standby``, no request is sent.

    A move with a prefix shares both clusters with others, and etcd 3.4 cannot be given a password hash.
    """
    return not (prefix or source.is_kine) and (standby is None or accepts_password_hashes(standby))


def users_and_roles(source: ClusterClient) -> dict[str, Any]:
    """Read the roles of each user and the permissions of each role from the source cluster's Auth API."""
    users = source.call(AUTH + "UserList", rpc.AuthUserListRequest(), rpc.AuthUserListResponse.FromString).users
    roles = source.call(AUTH + "RoleList", rpc.AuthRoleListRequest(), rpc.AuthRoleListResponse.FromString).roles
    return {
        "users": {name: _roles_of(source, name) for name in users},
        "roles": {name: _permissions_of(source, name) for name in roles if name != "root"},
    }


def _roles_of(source: ClusterClient, name: str) -> list[str]:
    request = rpc.AuthUserGetRequest(name=name)
    return sorted(source.call(AUTH + "UserGet", request, rpc.AuthUserGetResponse.FromString).roles)


def _permissions_of(source: ClusterClient, name: str) -> list[tuple[int, str, str]]:
    request = rpc.AuthRoleGetRequest(role=name)
    return permissions(source.call(AUTH + "RoleGet", request, rpc.AuthRoleGetResponse.FromString).perm)


def permissions(perms: Any) -> list[tuple[int, str, str]]:
    """Convert permissions to a sorted list of (type, key in hex, range end in hex) tuples."""
    return sorted((int(p.permType), p.key.hex(), p.range_end.hex()) for p in perms)


def is_same_auth(one: mirror.MirroredAuth, other: mirror.MirroredAuth) -> bool:
    """Return whether two members have the same users, passwords and roles."""
    hashes = {user.name: user.password for user in other.users}
    return _normalize_auth(one) == _normalize_auth(other) and all(
        _may_be_same_password(user.password, hashes[user.name]) for user in one.users
    )


def _may_be_same_password(one: bytes, other: bytes) -> bool:
    # Each member of etcd 3.4 salts a password itself, and keeps that hash after an upgrade. Such hashes cannot be
    # compared, but a changed password also changes the auth revision.
    return one == other or (len(one) == len(other) and one[:BCRYPT_SALT_END] != other[:BCRYPT_SALT_END])


def _normalize_auth(auth: mirror.MirroredAuth) -> dict[str, Any]:
    """Return the users and roles of ``auth`` in a form that can be compared regardless of their order."""
    return {
        "status": (auth.enabled, auth.revision),
        "users": {user.name: sorted(user.roles) for user in auth.users},
        "roles": {role.name: permissions(role.keyPermission) for role in auth.roles if role.name != b"root"},
    }
