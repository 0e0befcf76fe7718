"""A downgrade can be requested on any member and takes effect on all members."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster, eventually
from tests.servers import etcdctl


@pytest.mark.all
@pytest.mark.parametrize("kinds", ["ooo", "ppp"])
def test_followers_accept_requests_to_enable_and_cancel_a_downgrade(kinds: str, tmp_path: Path) -> None:
    with Cluster(kinds, tmp_path) as cluster:
        leader = cluster.leader()
        first, second = (name for name in cluster.members if name != leader)
        eventually(lambda: etcdctl(cluster.members[first].endpoint, "downgrade", "validate", "3.6").returncode == 0)
        cluster.ask(first, "downgrade", "enable", "3.6")
        for name in cluster.members:
            eventually(lambda name=name: cluster.status(name)["downgradeInfo"].get("enabled"))  # type: ignore[misc]
            eventually(lambda name=name: cluster.status(name)["storageVersion"] == "3.6.0")  # type: ignore[misc]
        cluster.ask(second, "downgrade", "cancel")
        for name in cluster.members:
            eventually(lambda name=name: cluster.status(name)["storageVersion"] == "3.7.0")  # type: ignore[misc]
            assert not cluster.status(name)["downgradeInfo"].get("enabled")
