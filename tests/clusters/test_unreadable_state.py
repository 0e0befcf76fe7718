"""If the leader's disk fails while it sends a snapshot, the leader sends another snapshot."""

from __future__ import annotations

import re
import sys
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster, eventually
from tests.logs import wait_for_log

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
        wait_for_log(cluster.members["a"], "bad sector")


@pytest.mark.all
@pytest.mark.parametrize("leader_kind", ["p", "o"], ids=["tables", "bbolt"])
def test_new_member_rejects_a_corrupt_snapshot_and_names_the_sender(leader_kind, tmp_path):
    # pyetcd must keep a single table, because a RocksDB compaction would replace the damaged file.
    flags = ("--snapshot-count=10", "--snapshot-catchup-entries=2") if leader_kind == "o" else ()
    with Cluster(leader_kind, tmp_path, flags) as cluster:
        leader = cluster.members["a"]
        cluster.put_all("a", [("marker" if number == 100 else "key", "v" * 1000) for number in range(200)])
        leader.restart()
        snap = leader.data_dir / "member" / "snap"
        for path in [*snap.glob("db"), *snap.glob("rocks/*.sst")]:
            with path.open("r+b") as file:
                for found in re.finditer(b"marker", file.read()):
                    file.seek(found.end())
                    file.write(b"\x17")  # an invalid protobuf tag
        cluster.announce("b", "p", learner=True)
        new, blame = cluster.members["b"], f'"corrupt-member-id":"{cluster.id_of("a")}"'
        new.launch()
        eventually(lambda: new.log_text().count(blame) > 1)
        assert new.process.poll() is None
        assert leader_kind == "o" or eventually(lambda: blame in leader.log_text())
