"""Reverse replication keeps the old cluster in sync with a mirror after the cutover, so that a rollback is possible."""

from __future__ import annotations

import time
from collections.abc import Iterable
from threading import Event
from typing import Any

from pyetcd.errors import Compacted
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.errors import SourceCompacted
from pyetcd.remote_cluster.recent_errors import ErrorTracker

from ....compare.hashes import same_history
from ....engine.cluster_relation import returns_to_origin, same_cluster_error
from ....engine.destination import TO_OLD_CLUSTER
from ....engine.engine import Engine
from ....engine.leases import primary_lease_id
from ....engine.origin import BATCH, BATCH_BYTES, IDLE_SECONDS, Changes, History
from ....mirror_interface import MirrorMember
from ....source.lag import LagTracker
from ....state.state_file import StateFile

MEMBER_BATCH = 200  # The revisions that one call reads on the member's event loop.


class MemberOrigin:
    """Implements ``Origin`` for the local member. ``primary_lease`` is a lease that only the old cluster has."""

    def __init__(self, member: MirrorMember, primary_lease: int) -> None:
        self.lag = LagTracker(0)
        self._member = member
        self._primary_lease = primary_lease

    def revision(self) -> int:
        return self._member.revision

    def range(self, request: rpc.RangeRequest) -> rpc.RangeResponse:
        try:
            return rpc.RangeResponse.FromString(self._member.range(request))
        except Compacted:
            raise SourceCompacted(f"revision {request.revision} was compacted while it was being read") from None

    def changes(self, after: int) -> History:
        if self._member.revision <= after:
            time.sleep(IDLE_SECONDS)
        self.lag.record_source_revision(self._member.revision)
        self.lag.record_applied(after)
        history: list[tuple[int, Changes]] = []
        size = 0
        while len(history) < BATCH and size < BATCH_BYTES:
            try:
                part = self._member.changes(history[-1][0] if history else after, MEMBER_BATCH)
            except Compacted:
                raise SourceCompacted(f"this member has compacted revision {after + 1}") from None
            history += part
            size += sum(len(body) for _, changes in part for _, body in changes)
            if len(part) < MEMBER_BATCH:
                break
        return history

    def retain(self, after: int) -> None:
        """Do nothing, because the member's clients decide how much history it keeps."""

    def backlog_usage(self) -> float:
        return 0.0

    def compact_revision(self) -> int:
        return self._member.compact_revision

    def live_leases(self, known: set[int]) -> set[int]:
        self.lag.record_source_revision(self._member.revision)  # This also runs while the engine is stalled.
        return set(self._member.leases())

    def granted_ttls(self, ids: Iterable[int]) -> dict[int, int]:
        wanted = set(ids)
        return {lease: ttl for lease, ttl in self._member.leases().items() if lease in wanted} if wanted else {}

    def identity(self) -> dict[str, Any]:
        return {}

    def require_distinct(self, destination: ClusterClient) -> None:
        if self._primary_lease in self._member.leases():
            raise same_cluster_error("this member", destination.endpoint)

    def require_no_loop(self, destination: ClusterClient, seconds: float, stopped: Event) -> None:
        if returns_to_origin(destination, b"", lambda ids: bool(self.granted_ttls(ids)), seconds, stopped):
            raise same_cluster_error("this member", destination.endpoint)


class ReverseReplicator(Engine):
    """Replicates this member's writes to the old cluster after the cutover."""

    def __init__(
        self, old_cluster: ClusterClient, member: MirrorMember, state_file: StateFile, errors: ErrorTracker
    ) -> None:
        origin = MemberOrigin(member, primary_lease_id(state_file.get("claim")))
        super().__init__(origin, old_cluster, TO_OLD_CLUSTER, state_file, errors)
        self.member = member

    @property
    def lag(self) -> int:
        """The number of revisions by which the old cluster lags."""
        return self.member.revision - self.position

    def shares_history(self, cluster: ClusterClient) -> bool | None:
        """Check whether ``cluster`` is the old cluster, by comparing its revision history with this member's history.

        Return True if the histories match, False if they differ, or None if they cannot be compared. The comparison
        ignores writes that other clients made to ``cluster`` after the last replicated revision.
        """
        if not self.lockstep:
            # The revision numbers of the two clusters have diverged, so the histories cannot be compared. The old
            # cluster can now be recognized only by a few saved keys and their mod revisions (see ClusterIdentity).
            return None
        for revision in (min(cluster.revision(), self.member.revision), self.position):
            same = same_history(cluster, self.member, revision, compact=False)
            if same is not False:
                return same
        return False
