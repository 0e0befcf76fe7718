"""Inspect an already running server before writing to it: its configuration, its data and the user's permissions."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

import grpc
from cryptography import x509
from cryptography.x509.oid import NameOID
from pyetcd.command_line.passwords import CredentialsError, UserCredentials
from pyetcd.pb import rpc_pb2 as rpc

from ...terminal import pluralize
from ...wire.auth import Login
from ...wire.client import Credentials, connect, to_status
from ...wire.probe_endpoint import (
    CannotTest,
    Probe,
    call_rpc,
    describe_probe_failure,
    is_auth_enabled,
    probe,
)
from .direct_endpoint import shows_whole_cluster
from .initial_state import ServerBaseline, read_baseline

ROOT_ADVICE = "Pass --user NAME[:PASSWORD] or a client certificate for a user with the root role"


@dataclass(frozen=True)
class Preflight:
    """The results of inspecting an already running server before a test writes to it.

    - ``address`` is ``host:port`` or ``unix:/path``.
    - ``credentials`` are the credentials for all further requests.
    - ``user`` is the user that sends the requests, and is empty if authentication is disabled.
    - ``is_dedicated`` is the user's statement that nobody else uses the cluster.
    - ``allow_dirty`` is the user's statement that the store can have data.
    """

    address: str
    probe: Probe
    baseline: ServerBaseline
    credentials: Credentials
    user: str
    is_dedicated: bool = False
    allow_dirty: bool = False

    @property
    def may_be_proxy(self) -> bool:
        """Whether the cluster may have clients and keys that the endpoint does not show."""
        return not (self.is_dedicated or shows_whole_cluster(self.address, self.probe))

    @property
    def is_single_node(self) -> bool:
        """Whether the endpoint is known to be the only member of its cluster."""
        return len(self.baseline.members) == 1

    @property
    def has_users(self) -> bool:
        return bool(self.baseline.authentication or self.baseline.users or self.baseline.roles)

    @property
    def unused(self) -> bool:
        """Whether the server is a single node without users, and nothing suggests that it has other clients."""
        has_clients = self.baseline.contents and not self.is_dedicated
        return self.is_single_node and not (self.may_be_proxy or self.has_users or has_clients)

    @property
    def unix(self) -> bool:
        return self.address.startswith("unix:")

    @property
    def url(self) -> str:
        """The endpoint in the form that etcdctl accepts."""
        return self.address if self.unix else f"http{'' if self.credentials.plain else 's'}://{self.address}"

    def describe(self) -> str:
        """Describe the endpoint in one line."""
        login = f"authenticated as {self.user}" if self.user else "authentication disabled"
        return f"{self._describe_members()}, {'no TLS' if self.credentials.plain else 'TLS'}, {login}"

    def _describe_members(self) -> str:
        if self.may_be_proxy:
            return "possibly a proxy"
        if self.is_single_node:
            return "single-node cluster"
        members = self.probe.members
        learners, unstarted = sum(each.isLearner for each in members), sum(not each.name for each in members)
        notes = [pluralize(learners, "learner")] * (learners > 0) + [f"{unstarted} not started"] * (unstarted > 0)
        size = f"cluster of {len(members)} members" if members else "cluster of unknown size"
        return ", ".join([size, *notes])


def run_preflight(
    address: str, credentials: Credentials, login: Callable[[], UserCredentials] = UserCredentials
) -> Preflight:
    """Inspect the server at ``address`` without modifying it.

    If authentication is enabled, the function calls ``login`` to get a user name and password.

    Raises:
        CannotTest: If the server is unreachable or does not respond like etcd, or if authentication is enabled and the
            credentials do not give root access.
        BadCertificate: If the TLS files are invalid or incomplete.
        OSError: If a TLS file or the password file cannot be read.
    """
    with connect(address, credentials) as channel:
        auth_enabled = _is_auth_enabled(channel)
    user = ""
    if auth_enabled:
        credentials, user = _as_root(address, credentials, login)
    with connect(address, credentials) as channel:
        try:
            return Preflight(address, probe(channel), read_baseline(channel), credentials, user)
        except grpc.RpcError as error:
            raise CannotTest(describe_probe_failure(error)) from None


def _is_auth_enabled(channel: grpc.Channel) -> bool:
    try:
        return is_auth_enabled(channel)
    except grpc.RpcError as error:
        raise CannotTest(describe_probe_failure(error)) from None


def _as_root(address: str, credentials: Credentials, login: Callable[[], UserCredentials]) -> tuple[Credentials, str]:
    """Return ``(credentials, user name)`` for a user with root permissions.

    The user comes from the callback ``login``. If the callback returns no user, the user comes from the client
    certificate.

    Raises CannotTest if there is no user, if the password cannot be read, or if the user cannot get root access.
    """
    name = _certificate_user(credentials)
    try:
        user_login = login()
    except CredentialsError as problem:
        raise CannotTest(str(problem)) from None
    if user_login.user:
        name = user_login.user
        credentials = replace(credentials, login=Login(*user_login))
    elif not name:
        raise CannotTest(f"authentication is enabled at {address}. {ROOT_ADVICE}")
    with connect(address, credentials) as channel:
        try:  # only root may list the users
            call_rpc(channel, "Auth/UserList", rpc.AuthUserListRequest(), rpc.AuthUserListResponse)
        except grpc.RpcError as error:
            reason = to_status(error).text
            raise CannotTest(f"cannot get root access to {address} as user {name} ({reason}). {ROOT_ADVICE}") from None
    return credentials, name


def _certificate_user(credentials: Credentials) -> str:
    """Return the user name from the client certificate's common name (CN)."""
    if not credentials.certificate:
        return ""
    subject = x509.load_pem_x509_certificate(Path(credentials.certificate).read_bytes()).subject
    names = subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    return str(names[0].value) if names else ""
