"""Builds the structured fields for the server's log messages about startup, shutdown and compaction.

The fields have the same format and order as in etcd's log messages.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import Any

from pyetcd.command_line.redact_args import redact_value
from pyetcd.go_compat.flag_values import format_duration
from pyetcd.go_compat.sizes import human_bytes
from pyetcd.operations.config.config import DEFAULT_QUOTA, Config
from pyetcd.operations.config.feature_gates import format_gates
from pyetcd.operations.logs.logger import Seconds
from pyetcd.server.storage_usage import StorageUsage
from pyetcd.state.mvcc.compaction import Compaction
from pyetcd.version import build_label, go_arch, go_os, runtime_label


def starting_fields(config: Config, *, member_initialized: bool, initial_cluster: str) -> dict[str, Any]:
    """Return the fields of the log message ``starting an etcd server``.

    ``initial_cluster`` is empty for an existing member.
    """
    return {
        **_program(config),
        "member-initialized": member_initialized,
        **_member(config),
        **_urls(config),
        "initial-cluster": initial_cluster,
        "initial-cluster-state": config.initial_cluster_state,
        "initial-cluster-token": config.initial_cluster_token,
        **_limits(config),
        **_checks(config),
        **_discovery(config),
        "downgrade-check-interval": format_duration(config.downgrade_check_time),
        "max-learners": config.max_learners,
        "v2-deprecation": "write-only",
    }


def closing_fields(config: Config) -> dict[str, Any]:
    """Return the fields of the log messages ``closing etcd server`` and ``closed etcd server``."""
    return {
        "name": config.name,
        "data-dir": config.data_dir,
        "advertise-peer-urls": _texts(config.initial_advertise_peer_urls),
        "advertise-client-urls": _texts(config.advertise_client_urls),
    }


def serving_fields(config: Config, member_id: int) -> dict[str, Any]:
    """Return the fields of the log message ``now serving peer/client/metrics``."""
    return {
        "local-member-id": f"{member_id:x}",
        "initial-advertise-peer-urls": _texts(config.initial_advertise_peer_urls),
        "listen-peer-urls": _texts(config.listen_peer_urls),
        "advertise-client-urls": _texts(config.advertise_client_urls),
        "listen-client-urls": _texts(config.listen_client_urls),
        "listen-metrics-urls": _texts(config.listen_metrics_urls),
    }


def compaction_fields(compaction: Compaction, seconds: float, space: StorageUsage) -> dict[str, Any]:
    """Return the fields of the log message ``finished scheduled compaction``."""
    size, in_use = space.size(), space.size_in_use()
    return {
        "compact-revision": compaction.revision,
        "took": Seconds(seconds),
        "number-of-keys-compacted": compaction.deleted,
        "hash": compaction.hash.hash if compaction.hash is not None else 0,
        "current-db-size-bytes": size,
        "current-db-size": human_bytes(size),
        "current-db-size-in-use-bytes": in_use,
        "current-db-size-in-use": human_bytes(in_use),
    }


def _texts(urls: Iterable[object]) -> list[str]:
    return [str(url) for url in urls]


def _program(config: Config) -> dict[str, Any]:
    return {
        "etcd-version": config.release.version,
        "git-sha": build_label(),
        "go-version": runtime_label(),
        "go-os": go_os(),
        "go-arch": go_arch(),
        "max-cpu-set": len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count(),
        "max-cpu-available": os.cpu_count(),
    }


def _member(config: Config) -> dict[str, Any]:
    return {
        "name": config.name,
        "data-dir": config.data_dir,
        "wal-dir": config.wal_dir,
        "wal-dir-dedicated": config.wal_dir,
        "member-dir": config.member_dir,
        "force-new-cluster": config.force_new_cluster,
        "heartbeat-interval": format_duration(config.heartbeat_interval / 1000),
        "election-timeout": format_duration(config.election_seconds),
        "initial-election-tick-advance": config.initial_election_tick_advance,
        "snapshot-count": config.snapshot_count,
        "max-wals": config.max_wals,
        "max-snapshots": config.max_snapshots,
        "snapshot-catchup-entries": config.snapshot_catchup_entries,
    }


def _urls(config: Config) -> dict[str, Any]:
    return {
        "initial-advertise-peer-urls": _texts(config.initial_advertise_peer_urls),
        "listen-peer-urls": _texts(config.listen_peer_urls),
        "advertise-client-urls": _texts(config.advertise_client_urls),
        "listen-client-urls": _texts(config.listen_client_urls),
        "listen-metrics-urls": _texts(config.listen_metrics_urls),
        "local-address": config.local_address,
        "cors": sorted(config.cors),
        "host-whitelist": sorted(config.host_whitelist),
    }


def _limits(config: Config) -> dict[str, Any]:
    return {
        "quota-backend-bytes": config.quota_backend_bytes or DEFAULT_QUOTA,
        "max-request-bytes": config.max_request_bytes,
        "max-concurrent-streams": config.max_concurrent_streams,
    }


def _checks(config: Config) -> dict[str, Any]:
    retention = format_duration(config.auto_compaction_retention / 1e9)
    return {
        "pre-vote": config.pre_vote,
        "feature-gates": format_gates(dict(config.feature_gates)),
        "initial-corrupt-check": False,
        "corrupt-check-time-interval": format_duration(config.corrupt_check_time),
        "compact-check-time-interval": format_duration(config.compact_hash_check_time),
        "auto-compaction-mode": config.auto_compaction_mode,
        "auto-compaction-retention": retention,
        "auto-compaction-interval": retention,
    }


def _discovery(config: Config) -> dict[str, Any]:
    return {
        "discovery-token": config.discovery_token,
        "discovery-endpoints": redact_value("discovery-endpoints", ",".join(config.discovery_endpoints)),
        "discovery-dial-timeout": format_duration(config.discovery_dial_timeout),
        "discovery-request-timeout": format_duration(config.discovery_request_timeout),
        "discovery-keepalive-time": format_duration(config.discovery_keepalive_time),
        "discovery-keepalive-timeout": format_duration(config.discovery_keepalive_timeout),
        "discovery-insecure-transport": config.discovery_insecure_transport,
        "discovery-insecure-skip-tls-verify": config.discovery_insecure_skip_tls_verify,
        "discovery-cert": config.discovery_cert,
        "discovery-key": config.discovery_key,
        "discovery-cacert": config.discovery_cacert,
        "discovery-user": redact_value("discovery-user", config.discovery_user),
    }
