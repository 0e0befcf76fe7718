"""Members that were removed long ago but are listed again in a database of upstream etcd."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster
from tests.clusters.removed_members import GONE, list_removed_member
from tests.servers import command_under_test


def names(cluster: Cluster, asked: str) -> list[str]:
    """Return the sorted names in one member's member list."""
    found = json.loads(cluster.ask(asked, "member", "list", "-w", "json"))
    return sorted(member["name"] for member in found["members"])


@pytest.mark.all  # requires an earlier etcd version
def test_removed_member_is_not_a_voter_even_if_an_etcd_3_5_database_still_lists_the_member(tmp_path: Path) -> None:
    """With an extra voter, the remaining member could not elect itself."""
    with Cluster("5", tmp_path) as cluster:
        cluster.ask("a", "put", "key", "value")
        member = cluster.members["a"]
        member.stop()
        list_removed_member(member.data_dir)
        member.command = command_under_test()
        for _ in range(2):
            member.start()
            assert names(cluster, "a") == ["a"]
            assert cluster.ask("a", "get", "key", "--print-value-only") == "value"
            member.stop()


@pytest.mark.all  # requires an earlier etcd version
def test_new_member_ignores_a_removed_member_that_the_snapshot_still_lists(
    tmp_path: Path,
) -> None:
    """etcd 3.6 lists such members but does not count them. A new member would count them after a restart."""
    with Cluster("6", tmp_path, ["--strict-reconfig-check=false", "--snapshot-count=5"]) as cluster:
        cluster.put_all("a", (("key", str(number)) for number in range(50)))  # the next start compacts the Raft log
        cluster.members["a"].stop()
        list_removed_member(cluster.members["a"].data_dir)
        cluster.start("a")
        assert names(cluster, "a") == ["a", "gone"]
        cluster.announce("b", "p", learner=True)
        new = cluster.members["b"]
        urls = {**{name: cluster.peer_url(name) for name in "ab"}, GONE.name: GONE.peer_urls[0]}
        new.flags = (*new.flags, f"--initial-cluster={','.join(f'{name}={url}' for name, url in urls.items())}")
        new.start()
        cluster.promote("b")
        assert names(cluster, "b") == ["a", "b"]
