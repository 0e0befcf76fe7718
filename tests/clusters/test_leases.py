"""Leases in a three-member cluster: any member grants, renews and reports them, and only the leader expires them."""

from __future__ import annotations

import json
import time
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster, eventually


def grant(cluster: Cluster, name: str, seconds: int) -> str:
    """Grant a lease, attach a key to it, and return the lease ID."""
    lease = cluster.ask(name, "lease", "grant", str(seconds)).split()[1]
    cluster.ask(name, "put", "--lease", lease, f"of-{lease}", "value")
    return lease


@pytest.mark.parametrize("kinds", ["ppp", "opo"])
def test_leases_can_be_granted_and_renewed_and_queried_through_any_member(kinds: str, tmp_path: Path) -> None:
    with Cluster(kinds, tmp_path) as cluster:
        for name in cluster.members:
            lease = grant(cluster, name, 100)
            for other in cluster.members:
                renewed_at = time.monotonic()
                assert "keepalived with TTL(100)" in cluster.ask(other, "lease", "keep-alive", "--once", lease)
                found = json.loads(cluster.ask(other, "lease", "timetolive", "--keys", lease, "-w", "json"))
                assert found["granted-ttl"] == 100 and len(found["keys"]) == 1
                assert 99 - (time.monotonic() - renewed_at) <= found["ttl"] <= 101
            cluster.ask(name, "lease", "revoke", lease)
            for other in cluster.members:
                assert json.loads(cluster.ask(other, "lease", "timetolive", lease, "-w", "json"))["ttl"] == -1


@pytest.mark.all
def test_lease_expires_after_leader_crash(tmp_path: Path) -> None:
    with Cluster("ppp", tmp_path) as cluster:
        leader = cluster.leader()
        lease = grant(cluster, leader, 10)  # long enough for the lease to outlive the leader
        cluster.members[leader].kill()
        rest = next(name for name in cluster.members if name != leader)
        cluster.settle()
        assert cluster.ask(rest, "get", f"of-{lease}", "--rev=2") != ""
        eventually(lambda: cluster.ask(rest, "get", f"of-{lease}") == "")
