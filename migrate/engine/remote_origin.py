"""Read a remote cluster as the origin of the engine."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from threading import Event, Lock
from typing import Any

import grpc
from pyetcd.pb import kv_pb2 as kvpb
from pyetcd.pb import mirror_pb2 as mirror
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import RANGE, ClusterClient, is_compacted
from pyetcd.remote_cluster.cluster_fingerprint import MAX_CHANGES, has_change
from pyetcd.remote_cluster.compaction import is_revision_compacted
from pyetcd.remote_cluster.errors import ClusterError, Diverged, SourceCompacted
from pyetcd.remote_cluster.leases import describe_leases, lease_ids
from pyetcd.remote_cluster.recent_errors import ErrorTracker
from pyetcd.remote_cluster.supervised_thread import RETRY_INTERVAL_SECONDS, SupervisedThread

from ..background_task_names import ORIGIN_WATCH
from ..source.compaction_sync import first_readable_revision
from ..source.lag import LagTracker
from ..source.watch_session import ReplicationSession
from .backlog import Backlog
from .cluster_relation import may_be_same_cluster, require_distinct
from .origin import Changes, History


class DestinationLag(LagTracker):
    """The lag of the destination. A transaction that has only reached the backlog does not reduce it."""

    def record_applied(self, revision: int, transactions: int = 0) -> None:
        self.record_source_revision(revision)
        self.transactions += transactions

    def record_written(self, revision: int) -> None:
        super().record_applied(revision)


class RemoteOrigin:
    """Implements ``Origin`` for the keys under ``prefix``. ``backlog_file`` is None for a backlog in memory."""

    def __init__(
        self, cluster: ClusterClient, prefix: bytes, errors: ErrorTracker, backlog_file: Path | None = None
    ) -> None:
        self.cluster = cluster
        self.prefix = prefix
        self.errors = errors
        self.backlog = Backlog(backlog_file)
        self.lag = DestinationLag(0)
        self._watch: _Watch | None = None
        self._compacted = 1
        self._has_failed = False

    @property
    def is_unreachable(self) -> bool:
        return self._has_failed or bool(self.errors.stall_reason(ORIGIN_WATCH))

    def revision(self) -> int:
        revision = self.cluster.revision()
        self.lag.record_source_revision(revision)
        return revision

    def range(self, request: rpc.RangeRequest) -> rpc.RangeResponse:
        try:
            return self.cluster.call(RANGE, request, rpc.RangeResponse.FromString, timeout=30.0)
        except grpc.RpcError as error:
            if is_compacted(error):
                raise SourceCompacted(f"revision {request.revision} was compacted while it was being read") from None
            raise

    def changes(self, after: int) -> History:
        self.lag.record_written(after)
        if self._watch is None or not self.backlog.covers(after):
            self.retain(after)
        ending = self._watch and self._watch.ending
        found = [mirror.MirrorRequest.FromString(body) for body in self.backlog.read(after)]
        if ending and not found:
            self._stop_watch()
            raise SourceCompacted(str(ending))
        return [(each.revision, as_changes(each.events)) for each in found]

    def retain(self, after: int) -> None:
        if not self.backlog.covers(after):
            self._stop_watch()
        self.backlog.restart_at(after)
        self._watch = self._watch or _Watch(self)

    def backlog_usage(self) -> float:
        return self.backlog.file_usage

    def compact_revision(self) -> int:
        if is_revision_compacted(self.cluster, self._compacted):
            found = first_readable_revision(self.cluster, self._compacted, self.revision())
            self.cluster.identity.check_still_same()  # The responses must have come from the origin.
            self._compacted = found
        return self._compacted

    def live_leases(self, known: set[int]) -> set[int]:
        if self.cluster.is_kine:
            return known
        try:
            self.cluster.identity.stay_recognizable()
            self.cluster.identity.check_still_same()  # Its linearizable read also makes the member's list current.
        except ClusterError:
            self._has_failed = True
            raise
        self._has_failed = False
        if self.lag.revisions:  # A watch that waits for room in the backlog reports no newer revision.
            self.revision()
        return set(lease_ids(self.cluster))

    def granted_ttls(self, ids: Iterable[int]) -> dict[int, int]:
        return {each.ID: each.grantedTTL for each in describe_leases(self.cluster, ids)}

    def identity(self) -> dict[str, Any]:
        return self.cluster.identity.as_dict()

    def has_sent_backlog(self, cluster: ClusterClient) -> bool | None:
        """Return True if ``cluster`` has one of the backlog's latest puts, which the saved identity may lack."""
        bodies = self.backlog.read(max(self.backlog.start, self.backlog.last - MAX_CHANGES))
        kvs = [event.kv for body in bodies for event in mirror.MirrorRequest.FromString(body).events[-1:]]
        return any(has_change(cluster, kv.key, kv.mod_revision) for kv in kvs) or None

    def require_distinct(self, destination: ClusterClient) -> None:
        if may_be_same_cluster(self.cluster, destination):
            require_distinct(self.cluster, destination, prefix=self.prefix)

    def require_no_loop(self, destination: ClusterClient, seconds: float, stopped: Event) -> None:
        require_distinct(self.cluster, destination, seconds, self.prefix, stopped)

    def close(self) -> None:
        self._stop_watch()
        self.backlog.close()

    def _stop_watch(self) -> None:
        if self._watch is not None:
            self._watch.stop()
        self._watch = None


def as_changes(events: Iterable[kvpb.Event]) -> Changes:
    return [(event.type == kvpb.Event.DELETE, event.kv.SerializeToString()) for event in events]


class _Watch:
    """Fills the backlog until it is stopped. ``ending`` is the error after which no watch can continue."""

    def __init__(self, origin: RemoteOrigin) -> None:
        self.ending: Exception | None = None
        self._origin = origin
        self._adding = Lock()
        self._session: ReplicationSession | None = None
        self._work = SupervisedThread(ORIGIN_WATCH, self._run, origin.errors, on_failure=self._handle_failure)
        self._work.start()

    @property
    def revision(self) -> int:
        return self._origin.backlog.last

    def apply_changes(self, requests: Sequence[bytes]) -> list[str]:
        rows = []
        for each in map(mirror.MirrorRequest.FromString, requests):
            events = [event for event in each.events if event.kv.key.startswith(self._origin.prefix)]
            rows.append(
                (each.revision, mirror.MirrorRequest(revision=each.revision, events=events).SerializeToString())
            )
        with self._adding:
            while not (self._work.stopped.is_set() or self._origin.backlog.add(rows)):
                pass
        return []

    def stop(self) -> None:
        """Return when this watch can no longer add to the backlog."""
        self._work.stop()
        with self._adding:
            if self._session is not None:
                self._session.stop()

    def _run(self) -> None:
        session = self._session = ReplicationSession(self._origin.cluster, self, None, self._origin.lag, gapless=False)
        try:
            if not self._work.stopped.is_set():  # ``stop`` may have run before this session existed.
                session.run(self._work.mark_recovered)
        except (SourceCompacted, Diverged) as ending:
            self.ending = ending
            self._work.stop()

    def _handle_failure(self, _: Exception) -> float:
        cluster = self._origin.cluster
        cluster.identity.mark_unverified()  # The error may have come from a different cluster.
        cluster.next_endpoint(cluster.endpoint)
        return RETRY_INTERVAL_SECONDS
