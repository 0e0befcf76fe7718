"""If the leader's disk fails while it sends a snapshot, the leader sends another snapshot."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster

FAILS_ONCE = """
import sys
from pyetcd.cli.main import main
from pyetcd.errors import DiskFailure
from pyetcd.server.peers import peers

failures = iter(["bad sector"])

def failing_once(whole):
    async def read(*arguments):
        for failure in failures:
            raise DiskFailure(failure)
        async for piece in whole(*arguments):
            yield piece

    return read

# An etcd receiver gets the database chunks, and a pyetcd receiver gets the table chunks.
peers.database_chunks, peers.table_chunks = map(failing_once, (peers.database_chunks, peers.table_chunks))
sys.exit(main())
"""


@pytest.mark.all
@pytest.mark.parametrize("new", ["p", "o"])
def test_leader_sends_the_snapshot_again_after_it_fails_to_read_the_snapshot_from_disk(
    new: str, tmp_path: Path
) -> None:
    """Raft must be told about the failure. Otherwise Raft and the new member would wait forever."""
    cluster = Cluster("p", tmp_path)
    program = tmp_path / "fails_once.py"
    program.write_text(FAILS_ONCE)
    cluster.members["a"].command = (sys.executable, str(program))
    with cluster:
        cluster.ask("a", "put", "key", "value")
        cluster.add("b", new, learner=True)
        assert "bad sector" in cluster.members["a"].log_text()
