"""Members that address each other by host name, while the DNS server is unresponsive."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster, eventually
from tests.clusters.dns_server import DnsServer, can_redirect

SECONDS = 5


@pytest.mark.all
@pytest.mark.skipif(not can_redirect(), reason="overriding /etc/resolv.conf for a process requires root")
def test_lease_renewal_through_follower_works_during_dns_outage(tmp_path: Path) -> None:
    """The follower forwards the renewal to the leader, to which it is already connected."""
    cluster = Cluster("ppp", tmp_path, ["--discovery-srv=cluster.test", "--initial-cluster="])
    services = {"_etcd-server": [(name, member.peer_port) for name, member in cluster.members.items()]}
    with DnsServer("cluster.test", services) as names:
        for member in cluster.members.values():
            member.command = names.command(member.command, tmp_path)
        with cluster:
            leader = cluster.leader()
            follower = next(name for name in cluster.members if name != leader)
            lease = cluster.ask(follower, "lease", "grant", str(SECONDS)).split()[1]
            cluster.ask(follower, "put", "key", "value", f"--lease={lease}")
            cluster.ask(follower, "lease", "keep-alive", "--once", lease)
            names.silent = True
            end = time.monotonic() + 3 * SECONDS
            while time.monotonic() < end:
                cluster.ask(follower, "lease", "keep-alive", "--once", lease)
                time.sleep(0.2)
            assert eventually(lambda: cluster.ask(follower, "get", "key"))
