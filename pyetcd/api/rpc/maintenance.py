"""The gRPC service etcdserverpb.Maintenance (docs/protocol/maintenance.md).

This module implements the RPCs Status, Hash, HashKV, Alarm, Snapshot and Defragment.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final, Protocol

from pyetcd.api.rpc.authorization import Guard
from pyetcd.api.rpc.decode_requests import STREAM, decode
from pyetcd.api.rpc.errors import fail, status
from pyetcd.api.rpc.proposal_result import send_result
from pyetcd.api.rpc.snapshot import Rows, SnapshotStream
from pyetcd.base.emulated_versions import CURRENT, Release
from pyetcd.base.event_loop_interface import abort_on_error, run_in_slices
from pyetcd.base.latency_histogram import Histogram
from pyetcd.errors import EtcdError
from pyetcd.member.member import Member
from pyetcd.member.version_monitor import STORAGE_VERSION
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import varint
from pyetcd.state.apply.quota import DEFAULT_BYTES
from pyetcd.state.cluster.alarms import NOSPACE
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.hashes import HashResult, hash_buckets
from pyetcd.transport.http2.call_interface import Call
from pyetcd.transport.http2.grpc_method import Code, Kind, Method

GET: Final = 0


class DiskUsage(Protocol):
    """The interface of the storage operations that the Status, Snapshot and Defragment RPCs need."""

    def size(self) -> int:
        """Return the size of the database file in bytes."""

    def size_in_use(self) -> int:
        """Return the number of bytes in the database file that are in use."""

    def rows(self) -> Rows:
        """Take a snapshot of the database, and return a function that reads the rows of each bucket in that snapshot.

        Later writes do not affect the snapshot.
        """

    def defragment(self, done: Callable[[BaseException | None], object], over_quota: bool) -> None:
        """Reclaim free space in the database, and then call ``done`` on the event loop."""


class MaintenanceService:
    """The Maintenance service, except for the RPCs in move_leader.py and downgrade.py."""

    def __init__(
        self,
        member: Member,
        space: DiskUsage,
        release: Release = CURRENT,
        *,
        quota_bytes: int,
        guard: Guard | None = None,
        pause: Callable[[bool], object] = lambda paused: None,
    ) -> None:
        """Create the Maintenance service for ``member``.

        The callback ``pause`` is called with True before each defragmentation and with False afterward.
        """
        self.member = member
        self._pause = pause
        self.release = release
        self.guard = guard or Guard(member)
        self.space = space
        self.durations = member.durations
        self.quota_bytes = quota_bytes or DEFAULT_BYTES

    def methods(self) -> list[Method]:
        """Return the service's RPCs."""
        prefix = b"/etcdserverpb.Maintenance/"
        return [
            Method(prefix + b"Status", Kind.UNARY, self.status),
            Method(prefix + b"Hash", Kind.UNARY, self.hash),
            Method(prefix + b"HashKV", Kind.UNARY, self.hash_kv),
            Method(prefix + b"Alarm", Kind.UNARY, self.alarm),
            Method(prefix + b"Snapshot", Kind.SERVER_STREAM, self.snapshot),
            Method(prefix + b"Defragment", Kind.UNARY, self.defragment),
        ]

    def _require_root(self, call: Call) -> bool:
        """Return True if the caller has the ``root`` role or authentication is off.

        Otherwise, fail ``call`` with the error that the emulated etcd release sends for Maintenance RPCs, and return
        False.
        """
        if not self.release.bare_maintenance_errors:
            return self.guard.require_root(call)
        try:
            self.guard.check_root(call)
        except EtcdError as error:
            call.fail(Code.UNKNOWN, "auth: " + status(error)[1].removeprefix("etcdserver: "))
            return False
        return True

    def status(self, call: Call, body: bytes) -> None:
        if decode(call, rpc.StatusRequest, body) is None or not self.guard.require_user(call):
            return
        member = self.member
        downgrade = member.membership.downgrade
        response = rpc.StatusResponse(
            version=self.release.version,
            dbSize=self.space.size(),
            leader=member.leader,
            raftIndex=member.commit_index,
            raftTerm=member.term,
            raftAppliedIndex=member.applied_index,
            errors=self._errors(),
            dbSizeInUse=self.space.size_in_use(),
            isLearner=member.is_learner,
        )
        if not self.release.short_status:
            response.storageVersion = self._storage_version()
            response.dbSizeQuota = self.quota_bytes
            response.downgradeInfo.enabled = downgrade.enabled
            response.downgradeInfo.targetVersion = downgrade.target
            response.downgradeInfo.SetInParent()
        call.reply(member.header(member.store.revision) + response.SerializeToString())

    def _storage_version(self) -> str:
        """Return the storage version, or "3.5.0" if the database does not record a storage version yet.

        A member that has just joined a cluster reports "3.5.0" for a few seconds.
        """
        return (self.member.backend.get(Bucket.META, STORAGE_VERSION) or b"3.5.0").decode()

    def _errors(self) -> list[str]:
        """Return the strings for the ``errors`` field of a Status response.

        The list begins with a "no leader" message if the cluster has no leader. Each active alarm follows in protobuf's
        text format.
        """
        errors = [] if self.member.leader else ["etcdserver: no leader"]
        for row in self.member.alarms.get():
            alarm = rpc.AlarmMember.FromString(row)
            errors.append(f"memberID:{alarm.memberID}  alarm:{alarm_name(alarm.alarm)}")
        return errors

    def hash(self, call: Call, body: bytes) -> None:
        if decode(call, rpc.HashRequest, body) is not None and self._require_root(call):
            # The response header has the store's revision from when the request arrived.
            done = partial(self._respond_hash, self.member.store.revision)
            self._run_steps(call, hash_buckets(self.space.rows), done, self.durations.hashes)

    def _respond_hash(self, revision: int, call: Call, value: int) -> None:
        """Send the response to a Hash request, with ``revision`` in the header and ``value`` as the hash."""
        field = b"\x10" + varint(value) if value else b""
        call.reply(self.member.header(revision) + field)

    def hash_kv(self, call: Call, body: bytes) -> None:
        r = decode(call, rpc.HashKVRequest, body)
        if r is not None and self._require_root(call):
            steps = self.member.store.hash_kv_steps(r.revision)
            done = partial(self._respond_hash_kv, self.member.store.revision)
            self._run_steps(call, steps, done, self.durations.revision_hashes)

    def _respond_hash_kv(self, revision: int, call: Call, result: HashResult) -> None:
        response = rpc.HashKVResponse(hash=result.hash, compact_revision=result.compact_revision)
        if not self.release.omits_hash_revision:
            response.hash_revision = result.hash_revision
        revision = max(revision, result.hash_revision)  # A snapshot may have restarted the hash at a later revision.
        call.reply(self.member.header(revision) + response.SerializeToString())

    def _run_steps(
        self, call: Call, steps: Iterator[Any], respond: Callable[[Call, Any], None], timings: Histogram
    ) -> None:
        """Run a long computation without blocking the event loop, and then call ``respond(call, result)``.

        The iterator ``steps`` performs the computation. It yields None after each piece of work, and finally yields the
        result. If the iterator raises an EtcdError, the request fails and ``respond`` is not called.

        The histogram ``timings`` records how long the computation took.
        """
        run_in_slices(steps, self.member.soon, partial(self._done, call, respond, timings, self.member.now()), call)

    def _done(
        self, call: Call, respond: Callable[[Call, Any], None], timings: Histogram, start_time: float, result: Any
    ) -> None:
        if isinstance(result, EtcdError):
            fail(call, result)
        else:
            timings.add(self.member.now() - start_time)
            respond(call, result)

    def alarm(self, call: Call, body: bytes) -> None:
        """Propose an Alarm request to the Raft log.

        Even a GET request, which only lists the alarms, becomes a log entry (docs/protocol/maintenance.md#alarms).
        """
        r = decode(call, rpc.AlarmRequest, body)
        if r is None:
            return
        if self.guard.require_user(call) if r.action == GET else self.guard.require_root(call):
            self.guard.propose(call, "alarm", body, r, partial(send_result, self.member, call))

    def snapshot(self, call: Call, body: bytes) -> None:
        """Stream the entire state as a bbolt file (docs/protocol/maintenance.md#snapshot)."""
        if decode(call, rpc.SnapshotRequest, body, STREAM) is None or not self._require_root(call):
            return
        try:
            version = "" if self.release.unversioned_storage else self._storage_version()
            rows = self.space.rows()
        except EtcdError as error:
            fail(call, error)
            return
        start_time = self.member.now()
        self.durations.open_snapshots += 1
        SnapshotStream(call, rows, version, self.member.soon, partial(self._snapshot_ended, start_time)).step()

    def _snapshot_ended(self, start_time: float) -> None:
        self.durations.open_snapshots -= 1
        self.durations.snapshots.add(self.member.now() - start_time)

    def defragment(self, call: Call, body: bytes) -> None:
        """Reclaim free disk space. The response is empty and has no header."""
        if decode(call, rpc.DefragmentRequest, body) is not None and self._require_root(call):
            self.durations.defragmenting = True
            self._pause(True)
            done = abort_on_error(call, partial(self._respond_defragment, call, self.member.now()))
            self.space.defragment(done, bool(self.member.alarms.get(NOSPACE)))

    def _respond_defragment(self, call: Call, start_time: float, error: BaseException | None) -> None:
        self.durations.defragmenting = False
        self._pause(False)
        self.durations.defragmentations.add(self.member.now() - start_time)
        if error is None:
            call.reply(b"")
        else:
            fail(call, error)


def alarm_name(alarm: int) -> str:
    """Return the name of an alarm type, or its number if the type is unknown."""
    known = rpc.AlarmType.DESCRIPTOR.values_by_number.get(alarm)
    return str(alarm) if known is None else str(known.name)
