"""Metrics and debug variables report the Raft role of each member."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster, eventually
from tests.clusters.raw_requests import get


def told(cluster: Cluster, name: str, *wanted: str) -> list[float]:
    """Return the values of these ``etcd_server_`` metrics on one member."""
    lines = get(cluster.members[name].endpoint, "/metrics")[1].splitlines()
    values = dict(line.rsplit(" ", 1) for line in lines if not line.startswith("#"))
    return [float(values[f"etcd_server_{each}"]) for each in wanted]


@pytest.mark.parametrize("kinds", ["ooo", "ppp"])
def test_metrics_report_leader_and_leader_changes(kinds: str, tmp_path: Path) -> None:
    with Cluster(kinds, tmp_path) as cluster:
        first = cluster.leader()
        second = next(name for name in cluster.members if name != first)
        before = told(cluster, first, "leader_changes_seen_total")[0]
        cluster.move_leader(second)
        assert eventually(lambda: cluster.leader() == second)
        for name in cluster.members:
            wanted = [1, name == second, 0]
            eventually(lambda n=name, w=wanted: told(cluster, n, "has_leader", "is_leader", "is_learner") == w)  # type: ignore[misc]
        assert told(cluster, first, "leader_changes_seen_total")[0] > before
        raft = json.loads(get(cluster.members[second].endpoint, "/debug/vars")[1])["raft.status"]
        ids = {cluster.id_of(name) for name in cluster.members}
        assert (raft["lead"], raft["vote"], raft["raftState"]) == (cluster.id_of(second),) * 2 + ("StateLeader",)
        assert set(raft["progress"]) == ids
