"""Check whether a cluster can accept writes. A cluster rejects writes if it is full, is corrupt or has no leader."""

from __future__ import annotations

import time

import grpc
from pyetcd.grpc_client.channel import shorten_connection_error
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient, is_unimplemented
from pyetcd.remote_cluster.recent_errors import describe_error

from ..errors import MigrateError
from ..fencing.migration_lock import MigrationLock
from ..mirror_interface import MirrorMember

# Each problem in this module is printed after a subject, such as "the source" or "this member".
ALARMS = {
    "NOSPACE": "is full (NOSPACE alarm): delete keys, compact, defragment, and then run 'etcdctl alarm disarm'",
    "CORRUPT": (
        "is corrupt (CORRUPT alarm): its members have different data. Replace the corrupt member, and then run "
        "'etcdctl alarm disarm'"
    ),
}


class Outage(str):
    """The description of a problem that can end by itself, such as a missing leader."""

    @property
    def summary(self) -> str:
        return self.partition(":")[0]


def unreachable(error: Exception) -> Outage:
    return Outage(f"is unreachable: {shorten_connection_error(describe_error(error))}")


class HealthMonitor:
    """Tracks whether the source cluster and the pyetcd member are writable, and when they were last in sync.

    Each call to ``poll`` updates the attributes.

    Attributes:
        source_problems: The reasons why the source cluster cannot accept writes, such as "has no leader". Empty if the
            cluster is healthy.
        mirror_problems: The reasons why the pyetcd member cannot accept writes. Empty if the member is healthy.
        lock_conflict: An error message if another migration holds the migration lock in the source cluster, or "".
        synced_at: A Unix time, or 0 if unknown. The pyetcd member has every write that the source cluster accepted
            before this time.
        source_revision: The revision that the source cluster last reported, or 0 if unknown.
    """

    def __init__(self, source: ClusterClient, member: MirrorMember, migration_lock: MigrationLock) -> None:
        self.source = source
        self.member = member
        self.source_problems: list[str] = []
        self.mirror_problems: list[str] = []
        self.lock_conflict = ""
        self.synced_at = 0.0
        self.source_revision = 0
        self._unreached: tuple[float, int] | None = None  # a time, and the revision of the source at that time
        self._migration_lock = migration_lock

    def poll(self) -> None:
        """Check the health of the source cluster and the new member once.

        If the source cluster is unreachable, record the problem instead of waiting for the cluster to recover.
        """
        self.mirror_problems = find_problems(self.member.status())
        self.lock_conflict = self._migration_lock.describe_conflict(
            lambda request: rpc.RangeResponse.FromString(self.member.range(request))
        )
        endpoint, asked_at = self.source.endpoint, time.time()
        try:
            status = self.source.for_endpoint(endpoint).status()
            self.source_problems = find_problems(status)
            if status.leader and self.source.identity.is_verified(endpoint):
                self._track_sync(asked_at, status.header.revision)
        except grpc.RpcError as error:
            self.source_problems = (
                [] if is_unimplemented(error) else [Outage(f"did not report its status: {describe_error(error)}")]
            )
        except MigrateError as error:
            self.source_problems = [unreachable(error)]

    def _track_sync(self, now: float, revision: int) -> None:
        """Record the source cluster's ``revision`` at the Unix time ``now``, and update ``self.synced_at``.

        This member has replicated all writes up to the time ``synced_at``. For example, suppose that the source cluster
        was at revision 100 at 12:00. When this member reaches revision 100, ``synced_at`` becomes 12:00, even if the
        source cluster has newer revisions by then.
        """
        self.source_revision, unreached = revision, self._unreached
        if self.member.revision >= revision:
            self.synced_at, self._unreached = now, None
        elif unreached is None:
            # The mirror lags. Keep this one sample until the mirror reaches its revision. If every poll replaced the
            # sample, a mirror that always lags slightly might never reach the sampled revision.
            self._unreached = now, revision
        elif self.member.revision >= unreached[1]:
            self.synced_at, self._unreached = unreached[0], (now, revision)


def is_unavailable(problems: list[str]) -> bool:
    """Return whether ``problems`` shows that a cluster does not respond or has no leader."""
    return any(isinstance(each, Outage) for each in problems)


def find_problems(status: rpc.StatusResponse) -> list[str]:
    """Return the reasons why the member with this status cannot accept writes, if there are any."""
    found = [text for alarm, text in ALARMS.items() if any(alarm in error for error in status.errors)]
    if any("no leader" in error for error in status.errors):
        found.append(Outage("has no leader"))
    if 0 < status.dbSizeQuota <= status.dbSize and not found:
        found.append(f"is full: its database has {status.dbSize} bytes, and its quota is {status.dbSizeQuota} bytes")
    return found
