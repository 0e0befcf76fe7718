"""The short part of ``make mixed``: official members of three releases and ours feed each other."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster, eventually
from tests.clusters.mixed import KINDS, OURS, MixedCluster, command, snapshot
from tests.peers import need


@pytest.mark.parametrize(
    ("release", "led_by"),
    [
        ("3.7", OURS),
        *(pytest.param(release, OURS, marks=pytest.mark.all) for release in KINDS if release != "3.7"),
        pytest.param("3.5", "3.5", marks=pytest.mark.all),
    ],
)
def test_each_lives_on_the_state_it_is_sent(release: str, led_by: str, tmp_path: Path) -> None:
    if release != "3.7":
        need(f"etcd-{release}")
    with MixedCluster(release, led_by, tmp_path) as cluster:
        cluster.lead()
        snapshot(cluster)
        assert eventually(cluster.in_step)


@pytest.mark.all  # with an earlier release
def test_an_entry_of_an_older_release_does_not_reach_a_newer_member(tmp_path: Path) -> None:
    """3.7.1 ends at what 3.5 has written: a new member gets the state."""
    need("etcd-3.5")
    with Cluster("pp5", tmp_path) as cluster:
        cluster.remove("c")
        cluster.members.pop("c").kill()
        eventually(lambda: cluster.status("a")["storageVersion"] == "3.7.0")
        _joins(cluster, "o")


@pytest.mark.all  # with an earlier release
def test_a_newer_cluster_version_does_not_reach_an_older_member(tmp_path: Path) -> None:
    """3.6 ends at an entry that sets 3.7.0, although the cluster was taken down since."""
    need("etcd-3.6")
    with Cluster("pp", tmp_path) as cluster:
        eventually(lambda: cluster.is_done("a", "downgrade", "validate", "3.6"))
        cluster.ask("a", "downgrade", "enable", "3.6")
        eventually(lambda: cluster.status("b")["storageVersion"] == "3.6.0")
        for member in cluster.members.values():
            member.command = command("p", "3.6")
            member.restart()
        eventually(lambda: not cluster.status("a")["downgradeInfo"].get("enabled"))
        _joins(cluster, "6")


def _joins(cluster: Cluster, kind: str) -> None:
    """An official member, for good."""
    cluster.add("d", kind)
    assert eventually(cluster.in_step)
    cluster.members["d"].restart()
    assert eventually(cluster.in_step)
