"""Replicate users and roles from the source cluster to the pyetcd member.

etcd exposes password hashes only in snapshots, so each change to users or roles requires downloading a snapshot.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.pb import auth_pb2 as authpb
from pyetcd.pb import mirror_pb2 as mirror
from pyetcd.remote_cluster.auth import AuthPoller, read_auth_status
from pyetcd.remote_cluster.client import ClusterClient

from ....compare.users import users_and_roles
from ....mirror_interface import MirrorMember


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
