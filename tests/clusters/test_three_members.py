"""In a three-member cluster, every member serves every request, and the crash of one member loses no data."""

from __future__ import annotations

import resource
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster, eventually
from tests.servers import etcdctl

LIMIT = 1 << 20  # bytes


@pytest.mark.parametrize("kinds", ["ppp", "oop", "opp"])
def test_every_member_serves_writes_and_reads(kinds: str, tmp_path: Path) -> None:
    with Cluster(kinds, tmp_path) as cluster:
        for number, name in enumerate(cluster.members):
            cluster.ask(name, "put", "key", str(number))
            assert {cluster.ask(other, "get", "key", "--print-value-only") for other in cluster.members} == {
                str(number)
            }
        assert eventually(cluster.in_step)


@pytest.mark.all
@pytest.mark.parametrize("kinds", ["ppp", "oop"])
def test_leadership_can_be_transferred_to_any_member(kinds: str, tmp_path: Path) -> None:
    with Cluster(kinds, tmp_path) as cluster:
        for name in cluster.members:
            cluster.move_leader(name)
            assert eventually(lambda name=name: cluster.leader() == name)  # type: ignore[misc]
            for asked in cluster.members:
                cluster.ask(asked, "put", "led-by", name)
        assert eventually(cluster.in_step)


def test_leader_crash_loses_no_writes(tmp_path: Path) -> None:
    with Cluster("ppp", tmp_path) as cluster:
        for _ in range(2):
            leader = cluster.leader()
            rest = [name for name in cluster.members if name != leader]
            cluster.ask(leader, "put", "before", leader)
            cluster.members[leader].kill()
            assert cluster.leader() in rest
            for name in rest:
                assert cluster.ask(name, "get", "before", "--print-value-only") == leader
                cluster.ask(name, "put", "after", name)
            cluster.start(leader)
            assert cluster.ask(leader, "get", "after", "--print-value-only") == rest[-1]
            assert eventually(cluster.in_step)


@pytest.mark.all
def test_followers_replace_a_crashed_leader_without_waiting_for_the_election_timeout(tmp_path: Path) -> None:
    """Refused connections reveal the crash. A paused leader gives no such signal."""
    with Cluster("ppp", tmp_path, ["--election-timeout=40000", "--heartbeat-interval=1000"]) as cluster:
        leader = cluster.leader()
        rest = [name for name in cluster.members if name != leader]
        term = cluster.status(rest[0])["raftTerm"]
        cluster.members[leader].kill()
        cluster.ask(rest[0], "put", "key", "value", "--command-timeout=30s")
        assert cluster.status(rest[0])["raftTerm"] == term + 1


def test_data_survives_restart_of_all_members(tmp_path: Path) -> None:
    with Cluster("ppp", tmp_path) as cluster:
        cluster.ask("a", "put", "key", "value")
        for member in cluster.members.values():
            assert member.stop() == -15
        with cluster:
            assert cluster.ask("c", "get", "key", "--print-value-only") == "value"
            assert eventually(cluster.in_step)


@pytest.mark.all
@pytest.mark.parametrize("kinds", ["ppp", "oop"])
def test_leader_transfers_leadership_on_sigterm(kinds: str, tmp_path: Path) -> None:
    """The shutdown waits neither for an election nor for connections that other members keep open."""
    with Cluster(kinds, tmp_path) as cluster:
        if cluster.leader() != "c":
            cluster.move_leader("c")
            eventually(lambda: cluster.leader() == "c")
        assert cluster.members["c"].stop() == -15
        said = cluster.members["c"].log.read_text()
        assert "leadership transfer finished" in said

        def terms() -> set[int]:
            return {cluster.status(name)["raftTerm"] for name in "ab"}

        eventually(lambda: len(terms()) == 1)
        before = terms()
        cluster.ask("a", "put", "key", "value")
        assert terms() == before


@pytest.mark.all
def test_leader_exits_on_wal_write_error_and_cluster_continues(tmp_path: Path) -> None:
    """The other members have all acknowledged writes, and the old leader rejoins when it can write again."""
    with Cluster("ppp", tmp_path) as cluster:
        leader = cluster.leader()
        member = cluster.members[leader]
        rest = [name for name in cluster.members if name != leader]
        resource.prlimit(member.pid, resource.RLIMIT_FSIZE, (LIMIT, LIMIT))
        while etcdctl(member.endpoint, "put", "key", stdin="v" * (LIMIT // 4)).returncode == 0:
            pass
        assert member.process is not None and member.process.wait(60) == 2
        member.process = None
        assert "cannot write the WAL: [Errno 27] File too large" in member.log.read_text()
        assert cluster.leader() in rest
        cluster.ask(rest[0], "put", "key", "surely")
        cluster.start(leader)
        assert cluster.ask(leader, "get", "key", "--print-value-only") == "surely"
        assert eventually(cluster.in_step)
