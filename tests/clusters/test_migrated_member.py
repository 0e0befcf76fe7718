"""A cluster created by ``pyetcd migrate`` never sends the migration's special Raft entries to members that join.

etcd 3.7.1 crashes on such an entry, and again at every restart.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster, eventually
from tests.clusters.raw_requests import get
from tests.migrate.migration_process import Mirror, run_subcommand, upstream_server
from tests.servers import Server, command_under_test, etcdctl

pytestmark = pytest.mark.all


class Migrated(Cluster):
    """A single-node cluster that starts as the mirror of another cluster."""

    def __init__(self, folder: Path) -> None:
        self.source = upstream_server(folder / "source")
        super().__init__("p", folder)

    def _member(self, kind: str, name: str) -> Server:
        return Mirror([self.source.endpoint], self.folder / name) if name == "a" else super()._member(kind, name)

    def __enter__(self) -> Migrated:
        self.source.start()
        self.write(5)
        self.members["a"].start()
        self.write(5)
        return self

    def __exit__(self, *_: object) -> None:
        super().__exit__()
        self.source.kill()

    def write(self, count: int) -> None:
        """Write ``count`` values to the source."""
        for number in range(count):
            assert etcdctl(self.source.endpoint, "put", "key", str(number)).returncode == 0

    def switch(self) -> None:
        """Verify the mirror and cut over."""
        data_dir = self.members["a"].data_dir
        assert run_subcommand("verify", data_dir)["passed"]
        run_subcommand("cutover", data_dir)

    def crash(self) -> Server:
        """Kill the member, and return an unstarted ordinary server for it. The WAL still has the mirror entries."""
        mirror = self.members["a"]
        mirror.kill()
        plain = self.members["a"] = Server(command_under_test(), mirror.folder, mirror.flags)
        plain.client_port, plain.peer_port = mirror.client_port, mirror.peer_port
        return plain

    def knows_of_both(self) -> bool:
        """Return whether member a lists both members on its peer port. It serves no clients without member b."""
        try:
            return get(f"127.0.0.1:{self.members['a'].peer_port}", "/members")[1].count("peerURLs") == 2
        except OSError:  # the member is not listening yet
            return False

    def refuses_members(self) -> bool:
        """Return whether adding a member fails with advice to complete the migration."""
        done = etcdctl(self.members["a"].endpoint, "member", "add", "x", "--peer-urls=http://127.0.0.1:9")
        return done.returncode != 0 and b"pyetcd migrate stop --complete" in done.stderr


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Migrated]:
    with Migrated(tmp_path) as migrated:
        yield migrated


def test_members_can_join_only_after_migration_is_complete(cluster: Migrated) -> None:
    """A new voter gets a snapshot from after the last mirror entry, even if the leader has crashed since."""
    assert cluster.refuses_members()
    cluster.switch()
    assert cluster.refuses_members()
    run_subcommand("stop", cluster.members["a"].data_dir, "--complete")
    cluster.crash().start()
    cluster.announce("b", "o")
    cluster.crash().launch()
    eventually(cluster.knows_of_both)
    cluster.members["b"].start()
    cluster.ask("b", "put", "key", "value")
    assert eventually(cluster.in_step)
    cluster.members["b"].restart()
    assert eventually(cluster.in_step)


def test_migration_refuses_to_start_if_its_target_is_a_multi_node_cluster(cluster: Migrated) -> None:
    cluster.switch()
    cluster.crash().start()
    cluster.add("b", "o", learner=True)
    cluster.members["a"].stop()
    mirror = Mirror([cluster.source.endpoint], cluster.folder / "a", *cluster.members["a"].flags)
    mirror.launch()
    assert mirror.process is not None and mirror.process.wait(60) == 1
    assert "the migration's target must be a single-node cluster" in mirror.log_text(mirror.log_start)
