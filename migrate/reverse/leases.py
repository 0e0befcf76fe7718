"""Replicate the new member's leases to the old cluster with the same IDs.

Each replicated lease is renewed in the old cluster for as long as the lease exists on the new member.
"""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable, Iterable
from typing import Any

import grpc
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient, error_message
from pyetcd.remote_cluster.leases import GRANT, KEEP_ALIVE, REVOKE, describe_leases, lease_ids
from pyetcd.remote_cluster.recent_errors import ErrorTracker
from pyetcd.remote_cluster.supervised_thread import RETRY_INTERVAL_SECONDS, SupervisedThread

from ..background_task_names import REVERSE_LEASES
from ..mirror_interface import ReplicationSource

ROUND_SECONDS = 0.5
RENEWALS_PER_TTL = 3  # number of renewals per TTL
LOST_TTL = 60  # the TTL for a lease that ended in the original cluster before its put was replicated


class LeaseReplicator:
    """Copies leases to a destination cluster and keeps them alive there, on a background thread.

    The destination is the old cluster after a cutover, or the target of an export. Other threads may call
    ``ensure_granted``.

    Args:
        destination: The client for the destination cluster.
        original: The member or cluster from which the leases are copied.
        has_revision: A function that takes a revision of ``original``, and returns whether the destination has caught
            up to that revision. This class revokes leases only when the destination has caught up.
        errors: The tracker that records errors.
        protected_lease: The ID of a lease that exists only in the destination and must not be revoked.
        only_used: If true, renew and revoke only the leases that were passed to ``ensure_granted``. Set this option if
            other applications also use the destination.
    """

    def __init__(
        self,
        destination: ClusterClient,
        original: ReplicationSource,
        has_revision: Callable[[int], bool],
        errors: ErrorTracker,
        protected_lease: int = 0,
        *,
        only_used: bool = False,
    ) -> None:
        self.destination = destination
        self.original = original
        self.has_revision = has_revision
        self.protected_lease = protected_lease
        self.known: set[int] | None = None  # lease IDs in the destination
        self._used: set[int] | None = set() if only_used else None
        self._renewed: dict[int, float] = {}
        self._ttl: dict[int, int] = {}  # granted TTLs, even of leases that the original cluster no longer has
        self._lock = threading.Lock()
        work = REVERSE_LEASES, self._sync_once, errors
        self._work = SupervisedThread(*work, interval=ROUND_SECONDS, on_failure=self._handle_failure)

    def start(self) -> None:
        self._work.start()

    def stop(self) -> None:
        self._work.stop()

    def ensure_granted(self, ids: Iterable[int]) -> None:
        """Grant each lease in ``ids`` that the destination cluster does not have yet.

        Raises grpc.RpcError or ClusterUnavailable.
        """
        with self._lock:
            needed = set(ids)
            if self._used is not None:
                self._used |= needed
            if self.known is None:
                self.known = self._remote_lease_ids()
            new = needed - self.known
            if new:
                local = self.original.leases()
                for lease in new:
                    self._grant(lease, local.get(lease, LOST_TTL))

    def ensure_all_granted(self) -> None:
        """Make sure that the destination has every lease of the original cluster, including leases without keys.

        Raises grpc.RpcError or ClusterUnavailable.
        """
        self.clear_cache()
        self.ensure_granted(self.original.leases())

    def _handle_failure(self, _: Exception) -> float:
        self.clear_cache()
        return RETRY_INTERVAL_SECONDS

    def clear_cache(self) -> None:
        """Discard the cached list of the destination cluster's leases, which may be out of date."""
        with self._lock:
            self.known = None

    def _sync_once(self) -> None:
        """Replicate lease grants, renewals and revocations to the destination cluster."""
        local = self.original.leases()
        revision = self.original.revision  # covers every change that refers to a lease that has ended by now
        with self._lock:
            remote = self.known = self._remote_lease_ids()
            for lease in self._managed(local) - remote:
                self._grant(lease, local[lease])
            remote = set(remote)
        # Renew before revoking. Revoking can be slow, and the delay could let a lease expire in the destination.
        self._renew(local, remote)
        if self.has_revision(revision):
            self._revoke_empty(sorted(remote - local.keys()))

    def _remote_lease_ids(self) -> set[int]:
        return self._managed(lease_ids(self.destination)) - {self.protected_lease}

    def _managed(self, ids: Iterable[int]) -> set[int]:
        return set(ids) if self._used is None else self._used.intersection(ids)

    def _grant(self, lease: int, ttl: int) -> None:
        request = rpc.LeaseGrantRequest(ID=lease, TTL=ttl)
        try:
            self.destination.call(GRANT, request, rpc.LeaseGrantResponse.FromString)
        except grpc.RpcError as error:
            if "already exists" not in error_message(error):
                raise
        assert self.known is not None
        self.known.add(lease)

    def _revoke_empty(self, leases: list[int]) -> None:
        """Revoke the leases with the IDs in ``leases`` in the destination cluster.

        The caller passes leases that no longer exist in the replicated cluster. The method skips a lease that still has
        keys in the destination, because revoking it would delete those keys. The keys must remain until their deletion
        is replicated.
        """
        empty = [each.ID for each in describe_leases(self.destination, leases, keys=True) if not each.keys]
        with self._lock:
            self.known = None
            revokes = [rpc.LeaseRevokeRequest(ID=lease) for lease in empty]
            try:
                self.destination.call_many(REVOKE, revokes, rpc.LeaseRevokeResponse.FromString)
            except grpc.RpcError as error:
                if "not found" not in error_message(error):
                    raise
            if self._used is not None:
                self._used.difference_update(empty)

    def _renew(self, ttls: dict[int, int], destination_ids: set[int]) -> None:
        """Renew the destination cluster's leases that are due for renewal.

        Args:
            ttls: Maps each lease ID to the lease's TTL in the cluster that is being replicated.
            destination_ids: The IDs of the leases to keep alive in the destination cluster.
        """
        # Keep renewing a lease even if it no longer exists in the original cluster. If the lease expired in the
        # destination, etcd would delete its keys, and only replication may delete keys.
        self._ttl = {lease: ttls.get(lease, self._ttl.get(lease, 1)) for lease in destination_ids}
        now = time.monotonic()
        due = [
            lease
            for lease, ttl in self._ttl.items()
            if now - self._renewed.get(lease, 0.0) > ttl / RENEWALS_PER_TTL - ROUND_SECONDS
        ]
        renew_leases(self.destination, due)
        self._renewed = {lease: now if lease in due else self._renewed.get(lease, 0.0) for lease in destination_ids}


def primary_lease_id(lock_value: dict[str, Any] | None) -> int:
    """Return the ID of the lease that marks the new member as running.

    After the cutover, the new member keeps renewing this lease in the old cluster (see
    cutover/split_brain_guard.py).

    ``lock_value`` is the value of the migration's lock key, and determines the ID. If ``lock_value`` is None, the
    result is 0.
    """
    return int(lock_value["id"], 16) >> 1 if lock_value else 0


def renew_leases(cluster: ClusterClient, ids: list[int], timeout: float = 10.0) -> None:
    """Renew the leases in ``ids``.

    Raises grpc.RpcError on failure, for example if a lease has expired but has not been revoked yet.
    """
    if ids:
        requests = (rpc.LeaseKeepAliveRequest(ID=lease).SerializeToString() for lease in ids)
        deque(cluster.stream(KEEP_ALIVE, requests, timeout=timeout), 0)
