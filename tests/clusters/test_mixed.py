"""The short part of ``make mixed``: pyetcd and three versions of upstream etcd replicate to each other."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster, eventually
from tests.clusters.mixed import PYETCD, MixedCluster, command, snapshot
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all


@pytest.mark.parametrize(
    ("release", "led_by"),
    [
        ("3.7", PYETCD),
        pytest.param("3.6", PYETCD, marks=pytest.mark.release),
        ("3.5", PYETCD),
        ("3.5", "3.5"),
    ],
)
def test_etcd_and_pyetcd_members_catch_up_from_each_others_snapshots(release: str, led_by: str, tmp_path: Path) -> None:
    if release != "3.7":
        require_tool(f"etcd-{release}")
    with MixedCluster(release, led_by, tmp_path) as cluster:
        cluster.lead()
        snapshot(cluster)
        assert eventually(cluster.in_step)


def test_etcd_3_7_can_join_a_cluster_whose_log_has_entries_from_etcd_3_5(tmp_path: Path) -> None:
    """etcd 3.7.1 crashes on entries written by 3.5, so a new member gets a snapshot instead."""
    require_tool("etcd-3.5")
    with Cluster("pp5", tmp_path) as cluster:
        cluster.remove("c")
        cluster.members.pop("c").kill()
        eventually(lambda: cluster.status("a")["storageVersion"] == "3.7.0")
        _joins(cluster, "o")


def test_etcd_3_6_can_join_a_cluster_that_was_downgraded_from_3_7(tmp_path: Path) -> None:
    """etcd 3.6 crashes on an entry that sets version 3.7.0, even if the cluster was downgraded later."""
    require_tool("etcd-3.6")
    with Cluster("pp", tmp_path) as cluster:
        eventually(lambda: cluster.is_done("a", "downgrade", "validate", "3.6"))
        cluster.ask("a", "downgrade", "enable", "3.6")
        eventually(lambda: all(cluster.status(name)["storageVersion"] == "3.6.0" for name in "ab"))
        for name, member in cluster.members.items():
            member.command = command("p", "3.6")
            cluster.restart(name)
        eventually(lambda: not cluster.status("a")["downgradeInfo"].get("enabled"))
        _joins(cluster, "6")


def _joins(cluster: Cluster, kind: str) -> None:
    """Add an etcd member, and check that it stays in sync across a restart."""
    cluster.add("d", kind)
    assert eventually(cluster.in_step)
    cluster.restart("d")
    assert eventually(cluster.in_step)
