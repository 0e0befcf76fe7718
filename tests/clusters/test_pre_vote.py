"""Elections without --pre-vote: an isolated member increments its term at each election."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyetcd.storage.wal_reader import CorruptWal, TornTail, read_wal
from tests.clusters.cluster import Cluster, eventually

FLAGS = ("--pre-vote=false", "--heartbeat-interval=10", "--election-timeout=100")


def term(data_dir: Path) -> int:
    """Return the last term in the WAL, or 0 if the WAL cannot be read yet."""
    try:
        return read_wal(str(data_dir / "member" / "wal")).hard_state.term
    except (CorruptWal, TornTail):  # the member is writing to the WAL
        return 0


@pytest.mark.parametrize("kind", ["o", "p"])
def test_isolated_member_increments_its_term_if_pre_vote_is_disabled(kind: str, tmp_path: Path) -> None:
    cluster = Cluster(kind * 3, tmp_path, FLAGS)
    alone = cluster.members["a"]
    alone.launch()
    try:
        assert eventually(lambda: term(alone.data_dir) > 5)
    finally:
        alone.kill()
