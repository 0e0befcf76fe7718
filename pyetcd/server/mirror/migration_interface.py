"""Lets the threads of ``pyetcd migrate`` control a mirror, which is a member that replicates another cluster.

Each method runs its work on the event loop, and blocks the calling thread until the work has finished. When a method
reports that changes were applied, those changes are already on disk.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from functools import partial
from typing import Any, TypeVar

from pyetcd.base.event_loop_interface import run_in_slices
from pyetcd.errors import EtcdError, Stopped
from pyetcd.member.member import MIRROR
from pyetcd.pb import mirror_pb2 as mirrorpb
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.mirror.forwarding import Forwarding, SourceConnection
from pyetcd.server.mirror.member import MirrorRole
from pyetcd.server.mirror.write_gate import WritePolicy
from pyetcd.state.apply.kv import range_tail, to_query
from pyetcd.state.apply.quota import DEFAULT_BYTES
from pyetcd.state.apply.result import ApplyResult
from pyetcd.state.mvcc.hashes import HashResult
from pyetcd.state.mvcc.key_value_codec import body_of
from pyetcd.state.mvcc.range_types import Change
from pyetcd.transport.http2.grpc_method import Kind

T = TypeVar("T")
CALL_TIMEOUT = 60.0  # seconds that a call waits for the event loop
PACE_SECONDS = 0.02  # the interval at which WritePolicy.SLOW releases writes
DEACTIVATE = 2


class MirrorControl:
    """Lets a migration control its mirror, which is the member that replicates the source cluster.

    The methods are documented in migrate/mirror_interface.py.
    """

    def __init__(self, mirror: MirrorRole, stop_server: Callable[[], object]) -> None:
        """Create the control interface. The ``stop`` method uses ``stop_server`` to shut the server down."""
        self._mirror = mirror
        self._parts = mirror.parts
        self._member = mirror.parts.member
        self._loop = mirror.parts.loop
        self._stop_server = stop_server
        self._is_detached = False

    def detach(self) -> None:
        """Detach from the member before it closes its database.

        Later calls to this object raise Stopped.
        """
        self._is_detached = True

    def _check_attached(self) -> None:
        if self._is_detached:
            raise Stopped

    def _run_on_loop(self, action: Callable[[], T]) -> T:
        """Run ``action`` on the event loop, wait for it, and return its result."""
        future: Future[T] = Future()

        def run() -> None:
            try:
                self._check_attached()
                future.set_result(action())
            except BaseException as error:
                future.set_exception(error)

        self._check_attached()
        self._loop.from_thread(run)
        return future.result(CALL_TIMEOUT)

    # -- replication ------------------------------------------------------------------------------------------------

    @property
    def revision(self) -> int:
        """The current revision of this member's key-value store."""
        return self._member.store.revision

    @property
    def compact_revision(self) -> int:
        return self._member.store.compact_revision

    def apply_changes(self, requests: Sequence[bytes]) -> list[str]:
        """Apply changes from the cluster that this member replicates (the source), with a single WAL write.

        The changes are on disk when this method returns.

        Args:
            requests: The changes, as encoded MirrorRequest messages.

        Returns:
            The keys, in hexadecimal, for which a change had a different result on this member than in the source.
        """
        futures: list[Future[ApplyResult]] = []

        def propose() -> None:
            for body in requests:
                future: Future[ApplyResult] = Future()
                futures.append(future)
                message = mirrorpb.MirrorRequest.FromString(body)
                self._member.propose(MIRROR, body, message, partial(_resolve_future, future))

        self._run_on_loop(propose)
        bodies = [future.result(CALL_TIMEOUT).body for future in futures]
        forwarding = self._mirror.forwarding
        if forwarding is not None:
            self._loop.from_thread(forwarding.on_replicated)
        return [key for body in bodies if body for key in body.decode().split("\n")]

    def compact(self, revision: int) -> None:
        self._propose("compaction", rpc.CompactionRequest(revision=revision))

    def clear_alarms(self) -> None:
        for row in self._run_on_loop(self._member.alarms.get):
            alarm = rpc.AlarmMember.FromString(row)
            request = rpc.AlarmRequest(action=DEACTIVATE, memberID=alarm.memberID, alarm=alarm.alarm)  # type: ignore[arg-type]
            self._propose("alarm", request)

    def delete(self, key: bytes) -> None:
        self._propose("delete_range", rpc.DeleteRangeRequest(key=key))

    def status(self) -> rpc.StatusResponse:
        space, flag = self._parts.space, self._parts.config.quota_backend_bytes
        alarms = [rpc.AlarmMember.FromString(row).alarm for row in self._run_on_loop(self._member.alarms.get)]
        return rpc.StatusResponse(
            header=rpc.ResponseHeader(member_id=self._member.id),
            dbSize=space.size(),
            dbSizeQuota=flag or DEFAULT_BYTES,
            errors=[rpc.AlarmType.Name(each) for each in alarms],
            raftIndex=self._member.commit_index,
        )

    def _propose(self, field: str, message: Any) -> ApplyResult:
        future: Future[ApplyResult] = Future()
        body = message.SerializeToString()
        self._run_on_loop(
            lambda: self._parts.guard.propose_as_root(field, body, message, partial(_resolve_future, future))
        )
        return future.result(CALL_TIMEOUT)

    # -- leases, users ----------------------------------------------------------------------------------------------

    @property
    def lease_count(self) -> int:
        return len(self._member.lessor)

    def leases(self) -> dict[int, int]:
        lessor = self._member.lessor

        def read() -> dict[int, int]:
            now = self._loop.now()
            found = ((each, lessor.time_to_live(each, now)) for each in lessor.leases(now))
            return {each: known[0] for each, known in found if known is not None}

        return self._run_on_loop(read)

    def set_remaining_ttls(self, seconds: dict[int, float]) -> None:
        lessor = self._member.lessor

        def write() -> None:
            now = self._loop.now()
            for lease_id, remaining in seconds.items():
                lessor.set_remaining(lease_id, remaining, now)

        self._run_on_loop(write)

    def auth(self) -> mirrorpb.MirroredAuth:
        auth = self._member.auth
        return self._run_on_loop(
            lambda: mirrorpb.MirroredAuth(
                enabled=auth.enabled, revision=auth.revision, users=auth.users.values(), roles=auth.roles.values()
            )
        )

    # -- reading ----------------------------------------------------------------------------------------------------

    def range(self, request: rpc.RangeRequest) -> bytes:
        store = self._member.store

        def read() -> bytes:
            result = store.range(to_query(request))
            return result.kvs.join() + range_tail(result)

        return self._run_on_loop(read)

    def page_limit(self, key: bytes, max_keys: int, max_bytes: int) -> int:

        def measure() -> int:
            request = rpc.RangeRequest(key=key, range_end=b"\0", limit=max_keys)
            while request.limit:
                result = self._member.store.range(to_query(request))  # The result refers to the values without a copy.
                if result.kvs.size <= max_bytes:
                    return min(request.limit, result.count)
                request.limit //= 2
            return 0

        return self._run_on_loop(measure)

    def hash_kv(self, revision: int) -> tuple[int, int]:
        future: Future[tuple[int, int]] = Future()

        def hashed(result: HashResult | EtcdError) -> None:
            if isinstance(result, EtcdError):
                future.set_exception(result)
            else:
                future.set_result((result.hash, result.compact_revision))

        def steps() -> Iterator[HashResult | None]:
            for step in self._member.store.hash_kv_steps(revision):
                yield step
                self._check_attached()

        self._run_on_loop(lambda: run_in_slices(steps(), self._loop.soon, hashed))
        return future.result(CALL_TIMEOUT)

    def changes(self, after: int, limit: int) -> list[tuple[int, list[tuple[bool, bytes]]]]:
        store = self._member.store

        def read() -> list[tuple[int, list[Change]]]:
            return store.changes(after + 1, store.revision + 1, limit, with_prev=False)

        return [
            (main, [(c.deleted, body_of(c.kv)) for c in each]) for main, each in self._run_on_loop(read) if main > after
        ]

    # -- the fence --------------------------------------------------------------------------------------------------

    def set_suspended(self, reason: str) -> None:
        self._parts.status.suspended = reason
        if reason:
            self._loop.from_thread(self._mirror.end_streams, reason)

    def stop_reads(self, reason: str) -> None:
        self._mirror.outdated = reason
        self._loop.from_thread(self._parts.services.end_streams, reason)

    def set_write_policy(self, policy: str) -> None:

        def change() -> None:
            if self._mirror.forwarding is not None:
                self._mirror.forwarding.renewed_in_pause = set() if WritePolicy(policy) is WritePolicy.HOLD else None
            self._mirror.gate.set_policy(WritePolicy(policy))

        self._run_on_loop(change)

    def throttle_writes(self, per_second: float) -> None:

        def pass_some(budget: float = 0.0) -> None:
            gate = self._mirror.gate
            if gate.policy is WritePolicy.SLOW:
                budget += per_second * PACE_SECONDS
                gate.release_held(int(budget))
                self._loop.later(PACE_SECONDS, partial(pass_some, budget - int(budget)))

        self.set_write_policy("slow")
        self._run_on_loop(pass_some)

    def forward_to(self, forwarder: SourceConnection) -> None:
        self._mirror.forward_to(Forwarding(self._parts.guard, forwarder, self._loop))

    def count_calls(self) -> list[tuple[str, bool, int, int]]:
        return self._run_on_loop(
            lambda: [
                (each.path.decode(), each.kind is not Kind.UNARY, each.started, sum(each.handled.values()))
                for _, methods in self._parts.services.router.by_version()
                for each in methods
            ]
        )

    def poll_forwarded_requests(self) -> int:
        forwarding = self._mirror.forwarding
        if forwarding is None:
            return 0
        self._run_on_loop(forwarding.cancel_blocking_requests)
        return forwarding.in_flight_count

    def accept_writes(self, remaining: dict[int, float]) -> int:

        def take() -> int:
            if not self._mirror.accepts_writes:
                now, lessor = self._loop.now(), self._member.lessor
                lessor.promote(now, 0.0)
                forwarding = self._mirror.forwarding
                renewed = forwarding.renewed_in_pause if forwarding is not None else None
                for lease_id in remaining.keys() - (renewed or ()):  # A renewal can be newer than ``remaining``.
                    lessor.set_remaining(lease_id, remaining[lease_id], now)
            revision = self._member.store.revision
            self._mirror.become_primary()
            return revision

        return self._run_on_loop(take)

    def stop_writes(self, policy: str = "refuse") -> int:
        future: Future[int] = Future()

        def settled() -> None:
            if self._member.pending:
                self._loop.later(0.005, settled)
            else:
                future.set_result(self._member.store.revision)

        def close() -> None:
            self._mirror.become_mirror(WritePolicy(policy))
            settled()

        self._run_on_loop(close)
        return future.result(CALL_TIMEOUT)

    def allow_member_add(self) -> None:
        self._run_on_loop(lambda: setattr(self._mirror, "admits_others", True))

    def stop(self) -> None:
        if not self._is_detached:
            self._loop.from_thread(self._stop_server)


def _resolve_future(future: Future[ApplyResult], result: ApplyResult | EtcdError) -> None:
    if isinstance(result, EtcdError):
        future.set_exception(result)
    else:
        future.set_result(result)
