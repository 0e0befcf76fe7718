"""The state machine, which dispatches each log entry to the handler for its request type.

The state machine is deterministic, so the same entries produce the same state on every member. Some methods receive the
current time as the argument ``now``. The time affects only the lease deadlines, which are not replicated.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final

from pyetcd.base.cluster_version import Downgrade
from pyetcd.consensus.raft.conf_change import ConfChange
from pyetcd.errors import Corrupt, EtcdError, NoSpace
from pyetcd.pb import membership_pb2
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.varint import varint
from pyetcd.state.apply import large_requests, large_txn, txn
from pyetcd.state.apply.auth import AuthApplier, PermissionChecks
from pyetcd.state.apply.kv import KVApplier, compact, range_tail, to_query
from pyetcd.state.apply.mirrored_changes import MirrorApplier
from pyetcd.state.apply.quota import NO_QUOTA, Quota, cost
from pyetcd.state.apply.requests import Put, Txn, all_operations
from pyetcd.state.apply.result import ApplyResult, MembershipResult, SlicedWork, as_result
from pyetcd.state.auth.caller_identity import ANONYMOUS, Caller
from pyetcd.state.auth.store import AuthStore
from pyetcd.state.cluster import membership_changes
from pyetcd.state.cluster.alarms import CORRUPT, NOSPACE, Alarms
from pyetcd.state.cluster.membership import Membership
from pyetcd.state.lease.lessor import Lessor
from pyetcd.state.mvcc.store import Store

GET: Final = 0
ACTIVATE: Final = 1
DEACTIVATE: Final = 2
GROWTH: Final = frozenset(("put", "lease_grant"))
CHANGES: Final = GROWTH | {"txn", "delete_range", "compaction", "lease_revoke"}

Handler = Callable[[Any, float], ApplyResult | SlicedWork]


class StateMachine:
    """Applies Raft log entries to the replicated state: the store, leases, alarms, users and the membership."""

    def __init__(
        self,
        store: Store,
        lessor: Lessor,
        alarms: Alarms,
        membership: Membership,
        auth: AuthStore,
        quota: Quota = NO_QUOTA,
    ) -> None:
        self.store = store
        self.lessor = lessor
        self.alarms = alarms
        self.membership = membership
        self.auth = auth
        self.quota = quota
        self.permissions = PermissionChecks(auth, lessor.keys)
        self._auth_entries = AuthApplier(auth, store)
        self.kv_applier = KVApplier(store, lessor)
        self._handlers: dict[str, Handler] = {
            "range": self._range,
            "put": self._put,
            "delete_range": self._delete_range,
            "txn": self._txn,
            "compaction": self._compaction,
            "lease_grant": self._lease_grant,
            "lease_revoke": self._lease_revoke,
            "lease_checkpoint": self._lease_checkpoint,
            "alarm": self._alarm,
            "cluster_version_set": self._cluster_version_set,
            "cluster_member_attr_set": self._cluster_member_attr_set,
            "downgrade_info_set": self._downgrade_info_set,
            "downgrade_version_test": lambda r, now: ApplyResult(store.revision),  # has no effect, as in etcd
            **self._auth_entries.handlers(),
            "mirror": MirrorApplier(self.kv_applier, auth).apply,
        }

    def apply(
        self, field: str, request: Any, now: float, caller: Caller | None = None, index: int = 0
    ) -> ApplyResult | EtcdError | SlicedWork:
        """Apply one request, and return its result.

        If the request is rejected, return the error instead of raising it. An exception indicates a disk failure or a
        bug. The state may then be partially updated, and must not be served or stored.

        Args:
            field: The request type, given as the name of its field in InternalRaftRequest.
            caller: The user who sent the request, according to the header of the log entry.
            index: The index of the log entry.
        """
        handler = self._handlers.get(field)
        if handler is None:
            if field == "authenticate":
                return self._auth_entries.authenticate(request, index)
            raise LookupError(f"a Raft log entry contains a {field} request, which this version of pyetcd cannot apply")
        try:
            if self.alarms.active:
                self._check_alarms(field, request)
            if self.auth.enabled:
                self.permissions.check(field, request, caller or ANONYMOUS)
            if self.quota.near_limit:
                return self._apply_with_quota(handler, field, request, now)
            return handler(request, now)
        except EtcdError as error:
            return as_result(error)

    def _apply_with_quota(self, handler: Handler, field: str, request: Any, now: float) -> ApplyResult | SlicedWork:
        """Apply a request, and set the result's ``within_quota`` attribute.

        As in etcd, a request that exceeds the quota is still applied, but the client receives an error.
        """
        fits = self.quota.fits(cost(field, request))
        applied = handler(request, now)
        applied.within_quota = fits
        return applied

    def read_txn(self, request: Txn) -> Iterator[ApplyResult | None]:
        """Execute a read-only transaction in short steps (time slices).

        The iterator yields None between the steps, and yields the result last. The iterator raises an EtcdError if a
        Range in the chosen branch fails, for example because its revision has been compacted.
        """
        return txn.read(self.kv_applier, request)

    def apply_conf_change(self, change: ConfChange) -> MembershipResult | EtcdError:
        """Apply a committed membership change. A change that is no longer valid returns an error and has no effect."""
        try:
            membership_changes.check(self.membership, change)
        except EtcdError as error:
            return as_result(error)
        membership_changes.apply(self.membership, change)
        return MembershipResult(self.membership.sorted())

    # -- requests -----------------------------------------------------------------------------------------------

    def _range(self, r: rpc.RangeRequest, now: float) -> ApplyResult:
        result = self.store.range(to_query(r))
        return ApplyResult(self.store.revision, result.kvs.join() + range_tail(result))

    def _put(self, r: Put, now: float) -> ApplyResult:
        return self.kv_applier.put(r)

    def _delete_range(self, r: rpc.DeleteRangeRequest, now: float) -> ApplyResult | SlicedWork:
        return large_requests.delete_range(self.kv_applier, r) or self.kv_applier.delete_range(r)

    def _txn(self, r: Txn, now: float) -> ApplyResult | SlicedWork:
        try:
            return txn.write(self.kv_applier, r)
        except txn.NeedsSlices:
            return large_txn.write(self.kv_applier, r)

    def _compaction(self, r: rpc.CompactionRequest, now: float) -> ApplyResult:
        applied = compact(self.store, r)
        self.kv_applier.operations.ranges += 1  # etcd counts the read that gets the revision for its response
        return applied

    def _lease_grant(self, r: rpc.LeaseGrantRequest, now: float) -> ApplyResult:
        ttl = self.lessor.grant(r.ID, r.TTL, now)
        body = b"\x10" + varint(r.ID & 0xFFFFFFFFFFFFFFFF) + b"\x18" + varint(ttl)
        return ApplyResult(self.store.revision, body)

    def _lease_revoke(self, r: rpc.LeaseRevokeRequest, now: float) -> ApplyResult | SlicedWork:
        return large_requests.revoke(self.kv_applier, r.ID) or self.kv_applier.revoke(r.ID)

    def _lease_checkpoint(self, r: rpc.LeaseCheckpointRequest, now: float) -> ApplyResult:
        for point in r.checkpoints:
            self.lessor.checkpoint(point.ID, point.remaining_TTL, now)
        return ApplyResult(self.store.revision)

    def _alarm(self, r: rpc.AlarmRequest, now: float) -> ApplyResult:
        rows: list[bytes] = []
        if r.action == GET:
            rows = self.alarms.get(r.alarm)
        elif r.action == ACTIVATE and r.alarm:
            rows = [self.alarms.activate(r.memberID, r.alarm)]
        elif r.action == DEACTIVATE:
            row = self.alarms.deactivate(r.memberID, r.alarm)
            rows = [] if row is None else [row]
        return ApplyResult(self.store.revision, b"".join(b"\x12" + varint(len(row)) + row for row in rows))

    def _cluster_version_set(self, r: membership_pb2.ClusterVersionSetRequest, now: float) -> ApplyResult:
        self.membership.set_version(r.ver)
        return ApplyResult(self.store.revision)

    def _cluster_member_attr_set(self, r: membership_pb2.ClusterMemberAttrSetRequest, now: float) -> ApplyResult:
        attributes = r.member_attributes
        self.membership.set_attributes(r.member_ID, attributes.name, attributes.client_urls)
        return ApplyResult(self.store.revision)

    def _downgrade_info_set(self, r: membership_pb2.DowngradeInfoSetRequest, now: float) -> ApplyResult:
        self.membership.set_downgrade(Downgrade(r.enabled, r.ver if r.enabled else ""))
        return ApplyResult(self.store.revision)

    # -- alarms -------------------------------------------------------------------------------------------------

    def _check_alarms(self, field: str, r: Any) -> None:
        """Raise an error if an active alarm forbids the request.

        The CORRUPT alarm raises Corrupt for any change. The NOSPACE alarm raises NoSpace for a change that makes the
        store larger. CORRUPT takes precedence if both alarms are active.
        """
        if field not in CHANGES:
            return
        if self.alarms.get(CORRUPT):
            raise Corrupt
        if self.alarms.get(NOSPACE) and (field in GROWTH or (field == "txn" and has_put(r))):
            raise NoSpace


def has_put(r: Txn) -> bool:
    """Return whether a transaction's ``success`` or ``failure`` branch contains a Put.

    As in etcd, a Put in a nested transaction also counts.
    """
    return any(kind == "request_put" for kind, _ in all_operations(r))
