"""etcdserverpb.Auth: enabling authentication, issuing tokens, and managing users and roles (docs/protocol/auth.md).

Every request becomes a log entry, including read-only requests. Passwords never enter the log, because they are
compared or hashed before the request is proposed.
"""

from __future__ import annotations

from base64 import b64encode
from functools import partial
from typing import TYPE_CHECKING, Final

from google.protobuf.message import Message

from pyetcd.api.rpc.decode_requests import decode
from pyetcd.api.rpc.errors import fail, status
from pyetcd.api.rpc.proposal_result import send_result
from pyetcd.base.emulated_versions import CURRENT, Release
from pyetcd.errors import AuthFailed, EtcdError, NoPasswordUser
from pyetcd.pb import raft_internal_pb2 as internal
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply.result import ApplyResult
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Kind, Method

if TYPE_CHECKING:
    from pyetcd.api.rpc.authorization import Guard
    from pyetcd.api.rpc.password_worker import PasswordWorker
    from pyetcd.member.proposal import Result

WithPassword = rpc.AuthUserAddRequest | rpc.AuthUserChangePasswordRequest
PREFIX: Final = b"/etcdserverpb.Auth/"
PLAIN: Final[dict[bytes, tuple[str, type[Message]]]] = {
    b"AuthEnable": ("auth_enable", rpc.AuthEnableRequest),
    b"AuthDisable": ("auth_disable", rpc.AuthDisableRequest),
    b"AuthStatus": ("auth_status", rpc.AuthStatusRequest),
    b"UserGet": ("auth_user_get", rpc.AuthUserGetRequest),
    b"UserList": ("auth_user_list", rpc.AuthUserListRequest),
    b"UserDelete": ("auth_user_delete", rpc.AuthUserDeleteRequest),
    b"UserGrantRole": ("auth_user_grant_role", rpc.AuthUserGrantRoleRequest),
    b"UserRevokeRole": ("auth_user_revoke_role", rpc.AuthUserRevokeRoleRequest),
    b"RoleAdd": ("auth_role_add", rpc.AuthRoleAddRequest),
    b"RoleGet": ("auth_role_get", rpc.AuthRoleGetRequest),
    b"RoleList": ("auth_role_list", rpc.AuthRoleListRequest),
    b"RoleDelete": ("auth_role_delete", rpc.AuthRoleDeleteRequest),
    b"RoleGrantPermission": ("auth_role_grant_permission", rpc.AuthRoleGrantPermissionRequest),
    b"RoleRevokePermission": ("auth_role_revoke_permission", rpc.AuthRoleRevokePermissionRequest),
}
"""The RPCs whose request is proposed unchanged, each with its log entry field and its request class."""


class AuthService:
    """The Auth service, which proposes each request to the Raft log.

    For UserAdd and UserChangePassword, the service first hashes the new password. For Authenticate, the service first
    verifies the password.
    """

    def __init__(self, guard: Guard, passwords: PasswordWorker, release: Release = CURRENT) -> None:
        self.guard = guard
        self.status_needs_root = release.auth_status_needs_root
        self.member = guard.member
        self.auth = guard.auth
        self.passwords = passwords
        self._respond = partial(send_result, guard.member)

    def methods(self) -> list[Method]:
        """Return the service's RPCs."""
        plain = [
            Method(PREFIX + name, Kind.UNARY, partial(self.propose_unchanged, *entry)) for name, entry in PLAIN.items()
        ]
        return [
            *plain,
            Method(PREFIX + b"Authenticate", Kind.UNARY, self.authenticate),
            Method(PREFIX + b"UserAdd", Kind.UNARY, self.user_add),
            Method(PREFIX + b"UserChangePassword", Kind.UNARY, self.user_change_password),
        ]

    def propose_unchanged(self, field: str, kind: type[Message], call: Call, body: bytes) -> None:
        r = decode(call, kind, body)
        if r is not None:
            done = self._respond_if_root if field == "auth_status" and self.status_needs_root else self._respond
            self.guard.propose(call, field, body, r, partial(done, call))

    def _respond_if_root(self, call: Call, result: Result) -> None:
        """Send the result of an AuthStatus request, or fail the request if the caller lacks the ``root`` role."""
        # Like every Auth RPC that requires the root role, AuthStatus checks the role only after its log entry is
        # applied.
        if self.guard.require_root(call):
            self._respond(call, result)

    # -- new passwords ----------------------------------------------------------------------------------------------

    def user_add(self, call: Call, body: bytes) -> None:
        """Hash the new user's password, and propose adding the user.

        Two quirks are deliberate, because they match etcd. An empty password is hashed like any other password, unless
        the request has the ``no_password`` option. The computed hash overwrites any ``hashedPassword`` that the client
        has sent.
        """
        r = decode(call, rpc.AuthUserAddRequest, body)
        if r is None:
            return
        if r.options.no_password:
            r.password = ""
            self._propose(call, "auth_user_add", r)
        else:
            self._hash_then_propose(call, "auth_user_add", r, len(body))

    def user_change_password(self, call: Call, body: bytes) -> None:
        """Hash the new password and propose the change.

        An empty password is not hashed, and the user can then no longer authenticate.
        """
        r = decode(call, rpc.AuthUserChangePasswordRequest, body)
        if r is None:
            return
        if r.password:
            self._hash_then_propose(call, "auth_user_change_password", r, len(body))
        else:
            self._propose(call, "auth_user_change_password", r)

    def _hash_then_propose(self, call: Call, field: str, r: WithPassword, size: int) -> None:
        password, r.password = r.password, ""
        self.passwords.hash(password, call, partial(self._hashed, call, field, r), size)

    def _hashed(self, call: Call, field: str, r: WithPassword, record: bytes | EtcdError) -> None:
        if isinstance(record, EtcdError):
            fail(call, record)
            return
        r.hashedPassword = b64encode(record).decode()
        self._propose(call, field, r)

    def _propose(self, call: Call, field: str, r: Message) -> None:
        self.guard.propose(call, field, r.SerializeToString(), r, partial(self._respond, call))

    # -- authentication ---------------------------------------------------------------------------------------------

    def authenticate(self, call: Call, body: bytes) -> None:
        r = decode(call, rpc.AuthenticateRequest, body)
        if r is not None:
            self.member.linearizable(partial(self._begin_login, call, r), call, len(body))

    def _begin_login(self, call: Call, r: rpc.AuthenticateRequest, error: EtcdError | None) -> None:
        if error is not None:
            fail(call, error)
        else:
            Login(self, call, r.name, r.password).check_password()


class Login:
    """Handles one Authenticate request by comparing the password with the user's stored hash.

    If users or roles change during the request, this class compares the password again.
    """

    __slots__ = ("_name", "_password", "_revision", "_service", "call")

    def __init__(self, service: AuthService, call: Call, name: str, password: str) -> None:
        self._service = service
        self.call = call
        self._name = name
        self._password = password
        self._revision = 0

    def check_password(self) -> None:
        """Compare the request's password with the user's stored hash.

        The current auth revision is saved first, so that a change to users or roles during the comparison can be
        detected.
        """
        service, call = self._service, self.call
        try:
            stored = service.auth.password_hash(self._name)
        except EtcdError as error:
            self._reject(error)
            return
        self._revision = service.auth.revision
        service.passwords.compare(self._password, stored, call, self._compared)

    def _compared(self, right: bool | EtcdError) -> None:
        if right is not True:
            if right is False:
                self._service.auth.on_event("info", "invalid password", {"user-name": self._name})
            self._reject(right or AuthFailed())
            return
        service = self._service
        request = internal.InternalAuthenticateRequest(name=self._name, simple_token=service.auth.tokens.prefix())
        service.member.propose("authenticate", request.SerializeToString(), request, self._applied, None, self.call)

    def _reject(self, error: EtcdError) -> None:
        if isinstance(error, (AuthFailed, NoPasswordUser)):
            fields = {"user": self._name, "error": status(error)[1].replace("etcdserver: ", "auth: ")}
            self._service.auth.on_event("warn", "invalid authentication was requested", fields)
        fail(self.call, error)

    def _applied(self, result: Result) -> None:
        """Respond to the client with the result of the applied Authenticate entry, which is an auth token or an error.

        If the entry succeeded but users or roles have changed since ``check_password`` ran, the password may no longer
        be valid. In that case, start again with ``check_password`` instead of responding.
        """
        if isinstance(result, ApplyResult) and self._revision != self._service.auth.revision:
            self.check_password()
        else:
            send_result(self._service.member, self.call, result)
