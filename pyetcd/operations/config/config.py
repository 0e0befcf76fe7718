"""The immutable configuration from which a member is assembled.

Durations are in seconds, and sizes are in bytes. For some flags, the value 0 selects a default. The field for such a
flag holds that default instead of 0.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from pyetcd.base.emulated_versions import RELEASES, Release
from pyetcd.errors import ConfigError
from pyetcd.go_compat.flag_values import ValueSyntaxError
from pyetcd.operations.config import feature_gates
from pyetcd.operations.config.auto_compaction import Retention, parse_retention
from pyetcd.operations.config.flags import FLAGS
from pyetcd.operations.config.raw_flag_values import Settings
from pyetcd.operations.config.tls_flags import client_tls, peer_tls
from pyetcd.operations.config.urls import Url, first_routable_ip
from pyetcd.transport.tls.settings import TLSInfo

DEFAULT_QUOTA = 2 << 30
DEFAULT_CATCHUP_ENTRIES = 5_000
_SHORTEST_PROGRESS_INTERVAL = 0.1


class Config(NamedTuple):
    # member
    name: str
    data_dir: str
    wal_dir: str  # "" if the WAL is inside the data directory
    snapshot_count: int
    is_snapshot_count_set: bool
    snapshot_catchup_entries: int
    heartbeat_interval: int  # milliseconds, like the flag
    election_timeout: int  # milliseconds, like the flag
    initial_election_tick_advance: bool
    max_snapshots: int
    max_wals: int
    listen_peer_urls: tuple[Url, ...]
    listen_client_urls: tuple[Url, ...]
    listen_client_http_urls: tuple[Url, ...]
    listen_metrics_urls: tuple[Url, ...]
    inherited_client_urls: tuple[Url, ...]  # another member's client URLs, served after it is removed
    inherited_from: tuple[Url, ...]  # the peer URLs of that member
    socket_reuse_port: bool
    advertise_client_urls: tuple[Url, ...]
    initial_advertise_peer_urls: tuple[Url, ...]
    # bootstrap
    initial_cluster: str
    initial_cluster_state: str  # "new" or "existing"
    initial_cluster_token: str
    discovery_token: str
    discovery_endpoints: tuple[str, ...]
    discovery_dial_timeout: float
    discovery_request_timeout: float
    discovery_keepalive_time: float
    discovery_keepalive_timeout: float
    discovery_insecure_transport: bool
    discovery_insecure_skip_tls_verify: bool
    discovery_cert: str
    discovery_key: str
    discovery_cacert: str
    discovery_user: str
    discovery_password: str
    discovery_srv: str
    discovery_srv_name: str
    strict_reconfig_check: bool
    compat_release: str  # the etcd release to emulate, such as "3.7"
    pre_vote: bool
    force_new_cluster: bool
    v2_deprecation: str
    # limits
    quota_backend_bytes: int  # like the flag: 0 means 2 GiB, and a negative value disables the quota
    value_cache_bytes: int  # negative if the flag is not set; see memory_sizing.value_cache_limit
    max_txn_ops: int
    max_request_bytes: int
    max_concurrent_streams: int
    max_learners: int
    grpc_keepalive_min_time: float
    grpc_keepalive_interval: float
    grpc_keepalive_timeout: float
    # state
    compaction_batch_limit: int
    compaction_sleep_interval: float
    auto_compaction_mode: str  # "periodic" or "revision"
    auto_compaction_retention: Retention
    unsafe_no_fsync: bool
    memory_mlock: bool
    bootstrap_defrag_threshold_megabytes: int  # 0 disables defragmentation at startup
    # TLS
    client_tls: TLSInfo
    peer_tls: TLSInfo
    auto_tls: bool
    peer_auto_tls: bool
    self_signed_cert_validity: int  # years
    # auth
    auth_token: str
    auth_token_ttl: float  # the lifetime of a simple token in seconds; 0 means etcd's default of 300
    bcrypt_cost: int
    # HTTP
    cors: tuple[str, ...]
    host_whitelist: tuple[str, ...]
    enable_grpc_gateway: bool
    # observability
    enable_pprof: bool
    enable_distributed_tracing: bool
    distributed_tracing_address: str
    distributed_tracing_service_name: str
    distributed_tracing_instance_id: str
    distributed_tracing_sampling_rate: int  # samples per million
    access_log: str  # "" if there is no access log
    access_log_max_size: int
    access_log_max_backups: int
    record_dir: str  # "" if client traffic is not recorded
    record_duration: float
    record_max_size: int
    record_encryption_key_file: str
    metrics: str  # "basic" or "extensive"
    warning_apply_duration: float
    warning_unary_request_duration: float
    watch_progress_notify_interval: float
    corrupt_check_time: float  # seconds; 0 disables the check
    compact_hash_check_time: float
    downgrade_check_time: float
    feature_gates: Mapping[str, bool]  # only the gates that were set

    @property
    def names_peers(self) -> bool:
        """Whether the flags describe a multi-node cluster."""
        names = {entry.partition("=")[0] for entry in self.initial_cluster.split(",")}
        return len(names) > 1 or not self.initial_cluster  # Discovery leaves --initial-cluster empty.

    @property
    def quota_bytes(self) -> int:
        """The database size that raises the NOSPACE alarm, or 0 if there is no quota."""
        return DEFAULT_QUOTA if self.quota_backend_bytes == 0 else max(self.quota_backend_bytes, 0)

    @property
    def kept_entries(self) -> int:
        """The number of Raft log entries that are kept so that slow followers can catch up without a snapshot."""
        return self.snapshot_catchup_entries or DEFAULT_CATCHUP_ENTRIES

    @property
    def release(self) -> Release:
        """The version-specific settings for the etcd release that this server emulates (--compat-release)."""
        return RELEASES[self.compat_release]

    @property
    def member_dir(self) -> str:
        return f"{self.data_dir.rstrip('/') or '/'}/member"

    @property
    def request_timeout(self) -> float:
        """The server-side request timeout in seconds: 5 s plus two election timeouts."""
        return 5.0 + 2 * self.election_seconds

    @property
    def election_ticks(self) -> int:
        return self.election_timeout // self.heartbeat_interval

    @property
    def election_seconds(self) -> float:
        """The effective election timeout, rounded down to a whole number of heartbeats."""
        return self.election_ticks * self.heartbeat_interval / 1000

    @property
    def local_address(self) -> str:
        """The source address for connections to peers (SetMemberLocalAddr), or "" to let the system choose."""
        return first_routable_ip(self.initial_advertise_peer_urls) if self.gate("SetMemberLocalAddr") else ""

    @property
    def has_peer_proxy(self) -> bool:
        """True if the member advertises a peer port on which it does not listen, so a proxy must forward that port."""
        advertised = self.initial_advertise_peer_urls
        own = {url.port for url in self.listen_peer_urls if not url.is_socket}
        is_set = advertised != FLAGS["initial-advertise-peer-urls"].default
        return is_set and any(not url.is_socket and url.port not in own for url in advertised)

    def gate(self, name: str) -> bool:
        """Return whether a feature gate is on."""
        return feature_gates.enabled(dict(self.feature_gates), name)


_DEFAULTS_FOR_ZERO = {
    "compaction_batch_limit": 1_000,
    "compaction_sleep_interval": 0.01,
    "warning_unary_request_duration": 0.3,
}


def build_config(settings: Settings) -> Config:
    """Convert validated settings to a Config. Most fields are the unchanged value of their flag.

    Raises ConfigError if the compaction retention is invalid.
    """
    values: dict[str, Any] = {flag.field: settings.values[name] for name, flag in FLAGS.items()}
    values |= {name: default for name, default in _DEFAULTS_FOR_ZERO.items() if not values[name]}
    values |= {
        "auth_token_ttl": float(settings.number("auth-token-ttl")),
        "auto_compaction_retention": _retention(settings),
        "client_tls": client_tls(settings),
        "feature_gates": dict(settings.gates()),
        "is_snapshot_count_set": "snapshot-count" in settings.explicit,
        **_keepalive(settings),
        "peer_tls": peer_tls(settings),
        "watch_progress_notify_interval": _progress_interval(settings.seconds("watch-progress-notify-interval")),
    }
    return Config(**{name: value for name, value in values.items() if name in Config._fields})


def _keepalive(settings: Settings) -> dict[str, float]:
    """Return --grpc-keepalive-min-time, --grpc-keepalive-interval and --grpc-keepalive-timeout in seconds.

    A minimum time of zero or less is replaced with gRPC's default. If the interval or the timeout is zero or less, both
    the interval and the timeout are replaced with gRPC's defaults.
    """
    min_time, idle, timeout = (
        settings.seconds(f"grpc-keepalive-{name}") for name in ("min-time", "interval", "timeout")
    )
    if min(idle, timeout) <= 0:
        idle, timeout = 7200.0, 20.0
    return {
        "grpc_keepalive_min_time": min_time if min_time > 0 else 300.0,
        "grpc_keepalive_interval": idle,
        "grpc_keepalive_timeout": timeout,
    }


def _retention(settings: Settings) -> Retention:
    try:
        return parse_retention(settings.text("auto-compaction-mode"), settings.text("auto-compaction-retention") or "0")
    except ValueSyntaxError as error:
        raise ConfigError(f"error parsing CompactionRetention: {error}") from None


def _progress_interval(seconds: float) -> float:
    if seconds <= 0:
        return 600.0
    return max(seconds, _SHORTEST_PROGRESS_INTERVAL)
