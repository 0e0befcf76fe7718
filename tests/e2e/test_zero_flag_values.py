"""Like upstream etcd, the server accepts 0 for flags where it means "no limit" or "the default"."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.servers import UPSTREAM_ETCD, Server, command_under_test, etcdctl
from tests.upstream_tools import require_tool

ZERO = (
    *("max-concurrent-streams", "grpc-keepalive-min-time", "grpc-keepalive-interval", "grpc-keepalive-timeout"),
    *("snapshot-count", "snapshot-catchup-entries", "max-snapshots", "max-wals", "quota-backend-bytes", "bcrypt-cost"),
    *("backend-batch-interval", "backend-batch-limit", "compaction-batch-limit", "compaction-sleep-interval"),
    *("auto-compaction-retention", "corrupt-check-time", "watch-progress-notify-interval", "downgrade-check-time"),
    *("auth-token-ttl", "warning-apply-duration", "warning-unary-request-duration", "raft-read-timeout"),
)


@pytest.mark.parametrize("command", [UPSTREAM_ETCD, command_under_test()], ids=["official", "ours"])
def test_server_handles_requests_when_size_count_and_interval_flags_are_zero(
    command: tuple[str, ...], tmp_path: Path
) -> None:
    require_tool("etcdctl"), require_tool("etcd")
    with Server(command, tmp_path, [f"--{name}=0" for name in ZERO]) as server:
        assert etcdctl(server.endpoint, "put", "a", "b").stdout == b"OK\n"
        assert etcdctl(server.endpoint, "get", "a", "--print-value-only").stdout == b"b\n"
