"""Metrics collectors for the member's overall status and health checks.

This module also provides the etcd metrics that are always zero in pyetcd.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Protocol

from pyetcd.api.http.member_status import HealthCounters
from pyetcd.base.latency_histogram import Histogram
from pyetcd.operations.metrics.metric import Collector, Metric
from pyetcd.operations.metrics.samples import bucket_bounds, histogram, scalar, scalars


class ServerSource(Protocol):
    """The interface through which the server metrics read the overall status of the member."""

    @property
    def has_leader(self) -> bool: ...

    @property
    def is_leader(self) -> bool: ...

    @property
    def is_learner(self) -> bool: ...

    @property
    def leader_changes(self) -> int: ...

    @property
    def late_heartbeats(self) -> int: ...

    @property
    def promotions(self) -> int: ...

    @property
    def failed_reads(self) -> int:
        """The number of linearizable reads that failed because the leader changed."""

    @property
    def slow_reads(self) -> int:
        """The number of linearizable reads that timed out while waiting for the leader's ReadIndex response."""

    @property
    def applied_index(self) -> int: ...

    @property
    def commit_index(self) -> int: ...

    @property
    def pending_proposals(self) -> int: ...

    @property
    def failed_proposals(self) -> int: ...

    @property
    def cluster_version(self) -> str | None: ...

    @property
    def id(self) -> int: ...

    @property
    def auth_revision(self) -> int: ...

    @property
    def peers(self) -> Mapping[int, bool]:
        """A mapping from each member ID to True for a current member, or to False for a removed member.

        The mapping includes the local member.
        """


class ServerCollector(Collector):
    """Reports the member's role, versions and feature gates. ``gates`` maps each gate to (enabled, stage)."""

    def __init__(
        self,
        server: ServerSource,
        *,
        version: str,
        interpreter: str,
        quota_bytes: int,
        gates: Mapping[str, tuple[bool, str]],
    ) -> None:
        self._server = server
        self._version = version
        self._interpreter = interpreter
        self._quota = quota_bytes
        self._gates = gates

    def collect(self) -> Iterator[Metric]:
        server, own = self._server, f"{self._server.id:x}"
        yield scalar("etcd_server_has_leader", int(server.has_leader))
        yield scalar("etcd_server_is_leader", int(server.is_leader))
        yield scalar("etcd_server_is_learner", int(server.is_learner))
        yield scalar("etcd_server_leader_changes_seen_total", server.leader_changes)
        yield scalar("etcd_server_heartbeat_send_failures_total", server.late_heartbeats)
        yield scalar("etcd_server_learner_promote_successes", server.promotions)
        yield scalar("etcd_server_read_indexes_failed_total", server.failed_reads)
        yield scalar("etcd_server_slow_read_indexes_total", server.slow_reads)
        yield scalar("etcd_server_proposals_applied_total", server.applied_index)
        yield scalar("etcd_server_proposals_committed_total", server.commit_index)
        yield scalar("etcd_server_proposals_pending", server.pending_proposals)
        yield scalar("etcd_server_proposals_failed_total", server.failed_proposals)
        yield scalar("etcd_server_quota_backend_bytes", self._quota)
        yield scalar("etcd_server_version", 1, {"server_version": self._version})
        yield scalar("etcd_server_go_version", 1, {"server_go_version": self._interpreter})
        yield scalar("etcd_debugging_auth_revision", server.auth_revision)
        yield scalar("etcd_server_id", 1, {"server_id": own})
        yield scalars(
            "etcd_network_known_peers",
            (({"Local": own, "Remote": f"{id:x}"}, int(present)) for id, present in server.peers.items()),
        )
        if server.cluster_version:
            short_version = server.cluster_version.rpartition(".")[0]
            yield scalar("etcd_cluster_version", 1, {"cluster_version": short_version})
        yield scalars(
            "etcd_server_feature_enabled",
            (({"name": name, "stage": stage}, int(on)) for name, (on, stage) in self._gates.items()),
        )


class RareEventSource(Protocol):
    """The interface that provides the counts of rare events, such as alarms, grouped by their metric labels."""

    @property
    def alarm_balance(self) -> Mapping[tuple[str, str], int]:
        """The number of alarm activations minus the number of deactivations, by member and alarm type."""

    @property
    def refused_promotions(self) -> Mapping[str, int]: ...


class RareEventCollector(Collector):
    """Reports the counters of rare events, such as alarms. Each counter is omitted until its event first occurs."""

    def __init__(self, source: RareEventSource) -> None:
        self._source = source

    def collect(self) -> Iterator[Metric]:
        source = self._source
        yield scalars(
            "etcd_debugging_server_alarms",
            (({"server_id": id, "alarm_type": kind}, n) for (id, kind), n in source.alarm_balance.items()),
        )
        yield scalars(
            "etcd_server_learner_promote_failures",
            (({"Reason": reason}, count) for reason, count in source.refused_promotions.items()),
        )


class HealthCollector(Collector):
    def __init__(self, counters: HealthCounters) -> None:
        self._counters = counters

    def collect(self) -> Iterator[Metric]:
        counters = self._counters
        yield scalar("etcd_server_health_success", counters.successes)
        yield scalar("etcd_server_health_failures", counters.failures)
        yield scalars(
            "etcd_server_healthcheck",
            (({"type": kind, "name": name}, int(passed)) for (kind, name), passed in counters.last.items()),
        )
        yield scalars(
            "etcd_server_healthchecks_total",
            (
                ({"type": kind, "name": name, "status": status}, count)
                for (kind, name, status), count in counters.checks.items()
            ),
        )


class ConstantCollector(Collector):
    """Reports the value 0 for metrics that etcd always exports but that do not apply to pyetcd.

    These metrics include:

    - Pending watch events. pyetcd queues no events. A slow watcher reads the events from the store later instead.
    - Snapshot installations, which pyetcd does not count.
    - The time for spilling and rebalancing pages. Those operations are specific to bbolt, etcd's storage engine.
    """

    NAMES = (
        "etcd_debugging_mvcc_pending_events_total",
        "etcd_debugging_store_expires_total",
        "etcd_debugging_store_watch_requests_total",
        "etcd_debugging_store_watchers",
        "etcd_grpc_proxy_cache_hits_total",
        "etcd_grpc_proxy_cache_keys_total",
        "etcd_grpc_proxy_cache_misses_total",
        "etcd_grpc_proxy_events_coalescing_total",
        "etcd_grpc_proxy_watchers_coalescing_total",
        "etcd_server_snapshot_apply_in_progress_total",
    )

    HISTOGRAMS = (
        "etcd_debugging_disk_backend_commit_rebalance_duration_seconds",
        "etcd_debugging_disk_backend_commit_spill_duration_seconds",
        "etcd_snap_db_fsync_duration_seconds",
        "etcd_snap_db_save_total_duration_seconds",
    )

    def collect(self) -> Iterator[Metric]:
        for name in self.NAMES:
            yield scalar(name, 0)
        for name in self.HISTOGRAMS:
            yield histogram(name, Histogram(bucket_bounds(name)))
