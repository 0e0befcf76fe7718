"""Replicate users and roles from the source cluster to the pyetcd member.

etcd exposes password hashes only in snapshots, so each change to users or roles requires downloading a snapshot.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyetcd.pb import auth_pb2 as authpb
from pyetcd.pb import mirror_pb2 as mirror
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.auth import AUTH, AuthPoller, read_auth_status
from pyetcd.remote_cluster.client import ClusterClient

from ..mirror_interface import MirrorMember

BCRYPT_SALT_END = 29


class AuthSync:
    """Replicates users and roles from the source cluster to the pyetcd member during a migration.

    The constructor argument ``read_source_auth`` is a function that returns the source cluster's current users and
    roles, including the password hashes.
    """

    def __init__(
        self, source: ClusterClient, member: MirrorMember, read_source_auth: Callable[[], mirror.MirroredAuth]
    ) -> None:
        self.source = source
        self.member = member
        self.read_source_auth = read_source_auth
        self._poller = AuthPoller(source)

    def refresh(self) -> bool:
        """Copy the users and roles from the source cluster if they have changed. Return True if they were copied."""
        if self.is_up_to_date():
            return False
        self.replace(self.read_source_auth())
        return True

    def replace(self, auth: mirror.MirroredAuth) -> None:
        """Replace the users and roles in the new pyetcd server with ``auth``, just read from the source cluster."""
        self.source.identity.check_still_same()  # check that the responses came from the source
        self.member.apply_changes([mirror.MirrorRequest(auth=auth).SerializeToString()])

    def source_status(self, *, backs_off: bool = False) -> tuple[bool, int] | None:
        """Return ``(authentication enabled, auth revision)`` for the source cluster, or None if unknown."""
        return self._poller.status(fresh=True, backs_off=backs_off)

    def is_up_to_date(self) -> bool:
        """Return whether the pyetcd member has the source cluster's current users and roles.

        Both sides must have the same auth revision, and must agree on whether authentication is enabled. If the source
        cluster reports no auth revision, the result is True.
        """
        remote, local = self.source_status(), self.member.auth()
        return remote is None or remote == (local.enabled, local.revision)


def auth_by_api(source: ClusterClient) -> mirror.MirroredAuth:
    """Read the source cluster's users and roles through the Auth API, which does not return password hashes."""
    enabled, revision = read_auth_status(source) or (False, 1)
    known = users_and_roles(source)
    users = [authpb.User(name=name.encode(), roles=roles) for name, roles in known["users"].items()]
    roles = [
        authpb.Role(
            name=name.encode(),
            keyPermission=[
                authpb.Permission(permType=kind, key=bytes.fromhex(key), range_end=bytes.fromhex(end))
                for kind, key, end in perms
            ],
        )
        for name, perms in known["roles"].items()
    ]
    return mirror.MirroredAuth(enabled=enabled, revision=revision, users=users, roles=roles)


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
