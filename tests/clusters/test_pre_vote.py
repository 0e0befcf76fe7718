"""Elections without --pre-vote: an isolated member increments its term at each election."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyetcd.storage.wal_reader import CorruptWal, TornTail, read_wal
from tests.clusters.cluster import Cluster, eventually

FLAGS = ("--pre-vote=false", "--heartbeat-interval=10", "--election-timeout=100")


def term(data_dir: Path) -> int:
    """The last one that the log has whole."""
    try:
        return read_wal(str(data_dir / "member" / "wal")).hard_state.term
    except (CorruptWal, TornTail):  # it is being written
        return 0


@pytest.mark.parametrize("kind", ["o", "p"])
def test_isolated_member_increments_term_without_pre_vote(kind: str, tmp_path: Path) -> None:
    cluster = Cluster(kind * 3, tmp_path, FLAGS)
    alone = cluster.members["a"]
    alone.launch()
    try:
        assert eventually(lambda: term(alone.data_dir) > 5)
    finally:
        alone.kill()
