"""The records of users and roles, in memory and in the backend.

Every change is immediately written to the buckets ``auth``, ``authUsers`` and ``authRoles`` in etcd's format
(docs/protocol/files.md#buckets). Every change of a user or role raises the auth revision by one.
"""

from __future__ import annotations

from typing import Final

from pyetcd.errors import RoleNotFound, UserNotFound
from pyetcd.pb import auth_pb2 as authpb
from pyetcd.state.auth.permissions import Permissions
from pyetcd.state.mvcc.backend import Backend, Bucket

ENABLED_KEY: Final = b"authEnabled"
REVISION_KEY: Final = b"authRevision"


class AuthRecords:
    """The user records (authpb.User) and role records (authpb.Role), by name."""

    __slots__ = ("_backend", "_permissions", "revision", "roles", "users")

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self.revision = 1
        self.users: dict[str, authpb.User] = {}
        self.roles: dict[str, authpb.Role] = {}
        self._permissions: dict[str, Permissions] = {}  # built on first use and cleared by every change

    def load(self) -> None:
        """Load the users, the roles and the auth revision from the backend after a restart."""
        backend = self._backend
        users, roles = [backend.scan(bucket, b"", None) for bucket in (Bucket.AUTH_USERS, Bucket.AUTH_ROLES)]
        self.users = {key.decode(): authpb.User.FromString(row) for key, row in users}
        self.roles = {key.decode(): authpb.Role.FromString(row) for key, row in roles}
        self._permissions = {}
        self.revision = int.from_bytes(backend.get(Bucket.AUTH, REVISION_KEY) or b"", "big")
        if self.revision == 0:
            self._commit()

    def _user(self, name: str) -> authpb.User:
        """Return a copy of a user's record, for the caller to modify and store.

        Raises UserNotFound if the user does not exist.
        """
        user = self.users.get(name)
        if user is None:
            raise UserNotFound
        copy = authpb.User()
        copy.CopyFrom(user)
        return copy

    def _role(self, name: str) -> authpb.Role:
        """Return a role's record. The record is not copied, because a role can have thousands of permissions.

        The result is the live record, so a caller that modifies the record must write it to the backend immediately.
        """
        role = self.roles.get(name)
        if role is None:
            raise RoleNotFound
        return role

    def _put_user(self, user: authpb.User) -> None:
        self.users[user.name.decode()] = user
        self._backend.put(Bucket.AUTH_USERS, user.name, user.SerializeToString())

    def _put_role(self, role: authpb.Role) -> None:
        self.roles[role.name.decode()] = role
        self._backend.put(Bucket.AUTH_ROLES, role.name, role.SerializeToString())

    def _commit(self) -> None:
        """Finish a change to a user or role: increment and store the auth revision, and clear the permission cache."""
        self.revision += 1
        self._permissions.clear()
        self._backend.put(Bucket.AUTH, REVISION_KEY, self.revision.to_bytes(8, "big"))
