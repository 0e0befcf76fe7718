"""A member that has lost acknowledged entries exits because Raft cannot continue."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster, eventually

pytestmark = pytest.mark.all


@pytest.mark.parametrize("kinds", ["ooo", "oop"])
def test_member_exits_when_acknowledged_entries_are_missing(kinds: str, tmp_path: Path) -> None:
    """The data directory is an old copy. The exit status is that of a Go panic."""
    with Cluster(kinds, tmp_path) as cluster:
        member = cluster.members["c"]
        if cluster.leader() == "c":
            cluster.move_leader("a")
        member.stop()
        shutil.copytree(member.data_dir, tmp_path / "old")
        member.start()
        cluster.put_all("a", (("key", str(number)) for number in range(50)))
        assert eventually(cluster.in_step)
        member.kill()
        shutil.rmtree(member.data_dir)
        shutil.copytree(tmp_path / "old", member.data_dir)
        began = member.launch()
        assert member.process is not None
        assert member.process.wait(60) == 2
        assert "out of range" in member.log_text(began)
