"""A stepped member with all client services, and helpers that send requests with or without an auth token."""

from __future__ import annotations

import random
from collections.abc import Iterable
from typing import Any

from pyetcd.api.rpc.auth import AuthService
from pyetcd.api.rpc.authorization import Guard
from pyetcd.api.rpc.cluster import ClusterService
from pyetcd.api.rpc.concurrency.election import ElectionService
from pyetcd.api.rpc.concurrency.in_process_client import InternalClient
from pyetcd.api.rpc.concurrency.lock import LockService
from pyetcd.api.rpc.downgrade import DowngradeService
from pyetcd.api.rpc.kv import KVService
from pyetcd.api.rpc.lease import LeaseService
from pyetcd.api.rpc.maintenance import MaintenanceService
from pyetcd.api.rpc.move_leader import LeadershipService
from pyetcd.api.rpc.password_worker import PasswordWorker
from pyetcd.api.rpc.watch import WatchService
from pyetcd.member.compactor import Compactor
from pyetcd.member.lease_revoker import LeaseRevoker
from pyetcd.pb import election_pb2, lock_pb2
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.auth.tokens import SimpleTokens
from pyetcd.state.cluster.membership import MemberInfo
from pyetcd.state.mvcc.backend import Backend, Bucket
from pyetcd.state.watch.hub import WatchHub
from pyetcd.storage.worker_thread import SteppedWorker
from pyetcd.transport.http2.grpc_method import Kind, Metadata, Method
from tests.api.rpc.recorded_call import RecordedCall
from tests.member.stepped import World

ROOT_PASSWORD, PASSWORD = "r", "p"
TOKEN_TTL = 300.0
_KINDS = {**vars(rpc), **vars(lock_pb2), **vars(election_pb2)}


class FakeDiskUsage:
    """A stub for the disk usage that the Maintenance service reports."""

    size = size_in_use = staticmethod(lambda: 4096)

    def __init__(self, backend: Backend) -> None:
        self.backend = backend

    def defragment(self, done: Any, over_quota: bool) -> None:
        done(None)

    def rows(self) -> Any:
        everything = {bucket: self.backend.scan(bucket, b"", None) for bucket in Bucket}
        return lambda bucket: iter(everything[Bucket(bucket)])


class AuthCall(RecordedCall):
    """A recorded call that has request headers."""

    def __init__(self, kind: Any, headers: Iterable[tuple[bytes, bytes]] = ()) -> None:
        super().__init__(kind)
        self.session: Any = None  # receives the later messages of a streaming request
        self.metadata = Metadata(b"", b"", tuple(headers))

    @property
    def outcome(self) -> Any:
        """The only response message, or the (code, message) status if the request failed."""
        return self.sent[0] if self.status == (0, "") and self.sent else self.status


class AuthWorld:
    """A stepped member with all client services. ``call`` sends one request and waits for the result."""

    def __init__(self, common_name: Any = None) -> None:
        self.world = World(hub_of=WatchHub)
        self.member = member = self.world.member
        self.auth = member.auth
        self.auth.tokens = SimpleTokens(TOKEN_TTL, self.world.loop.now, random.Random(7).randbytes)
        self.worker = SteppedWorker()
        self.passwords = PasswordWorker(self.worker, 4, random.Random(8).randbytes)
        self.guard = guard = Guard(member, common_name)
        sessions = InternalClient(member, 128, guard)
        services: list[Any] = [
            KVService(member, Compactor(self.world.backend, self.world.loop, 0.01), 128, guard),
            AuthService(guard, self.passwords),
            WatchService(member, permit=guard.watch_denial_reason),
            LeaseService(member, guard),
            ClusterService(member, self._new_member, strict=True, guard=guard),
            LeadershipService(member, guard),
            DowngradeService(member, guard),
            MaintenanceService(member, FakeDiskUsage(self.world.backend), quota_bytes=0, guard=guard),
            LockService(sessions),
            ElectionService(sessions),
        ]
        self.methods: dict[str, Method] = {
            method.path.decode()[1:]: method for service in services for method in service.methods()
        }
        self.world.elect()
        member.lessor.promote(member.now(), 0.0)
        self.expiry = LeaseRevoker(member.lessor, guard.propose_as_root, self.world.loop)
        self.tokens: dict[str, bytes] = {}

    def _new_member(self, urls: Iterable[str], is_learner: bool) -> MemberInfo:
        return MemberInfo(99, tuple(urls), is_learner=is_learner)

    # -- requests ---------------------------------------------------------------------------------------------------

    def start(
        self, method: str, request: Any = None, *, user: str | None = None, headers: Any = (), made: Any = None
    ) -> AuthCall:
        """Start a request to ``Service/Method``. For a streaming RPC, ``request`` is the first message.

        If ``made`` is a list, the call is appended to the list before the service receives the call.
        """
        path = next(path for path in self.methods if path.endswith(method))
        name = path.rpartition("/")[2]
        if user is not None:
            headers = ((b"token", self.tokens[user]),)
        found = self.methods[path]
        call: Any = AuthCall(response_class(name), headers)
        if made is not None:
            made.append(call)
        body = b"" if request is None else request.SerializeToString()
        if found.kind is Kind.BIDI:
            call.session = found.start(call)
            call.session.message(body)
        else:
            found.start(call, body)
        return call  # type: ignore[no-any-return]

    def call(self, method: str, request: Any = None, **options: Any) -> Any:
        """Send a request. Return the response, or the (code, message) status if the request failed."""
        call = self.start(method, request, **options)
        self.settle()
        return call.outcome if call.outcome is not None else call.sent[0]

    def settle(self) -> None:
        """Finish all pending work, including password hashing."""
        self.world.settle()
        while self.worker.step():
            self.world.settle()

    def elapse(self, seconds: float) -> None:
        self.world.loop.advance(seconds)
        self.settle()

    # -- a cluster with users ---------------------------------------------------------------------------------------

    def allow(self, user: str, kind: int, key: bytes, range_end: bytes = b"") -> None:
        """Grant a permission to ``user`` through a role of the same name. Create the user if necessary."""
        if user not in self.auth.users:
            self.must("Auth/UserAdd", rpc.AuthUserAddRequest(name=user, password=PASSWORD))
            self.must("Auth/RoleAdd", rpc.AuthRoleAddRequest(name=user))
            self.must("Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user=user, role=user))
        request = rpc.AuthRoleGrantPermissionRequest(name=user)
        request.perm.key, request.perm.range_end, request.perm.permType = key, range_end, kind  # type: ignore[assignment]
        self.must("Auth/RoleGrantPermission", request)

    def must(self, method: str, request: Any = None) -> Any:
        """Send a request that must succeed. If authentication is enabled, send the request as root."""
        answer = self.call(method, request, user="root" if self.auth.enabled else None)
        assert not isinstance(answer, tuple), (method, answer)
        return answer

    def enable(self) -> None:
        """Enable authentication, and get an auth token for every user."""
        self.must("Auth/UserAdd", rpc.AuthUserAddRequest(name="root", password=ROOT_PASSWORD))
        self.must("Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root"))
        self.must("Auth/AuthEnable")
        for user in list(self.auth.users):
            self.log_in(user)

    def log_in(self, user: str) -> None:
        password = ROOT_PASSWORD if user == "root" else PASSWORD
        answer = self.call("Auth/Authenticate", rpc.AuthenticateRequest(name=user, password=password))
        self.tokens[user] = answer.token.encode()


def response_class(name: str) -> Any:
    """Return the response class of a method."""
    spelled = {
        "Compact": "Compaction", "MoveLeader": "MoveLeader", "Campaign": "Campaign", "Observe": "Leader",
    }.get(name, name)  # fmt: skip
    for candidate in (f"{spelled}Response", f"Auth{spelled}Response"):
        if candidate in _KINDS:
            return _KINDS[candidate]
    raise LookupError(name)
