"""When the data of one member is corrupted, the other members detect it and identify that member."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage.rocksdb_backend import RocksBackend
from tests.clusters.cluster import Cluster, eventually
from tests.servers import Server, etcdctl

GOOD, BAD = b"a good value", b"a bad value!"
PERIODIC = "--corrupt-check-time=1s"
COMPACTIONS = ("--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=1s")
AT_START = "--feature-gates=InitialCorruptCheck=true"


def damage(member: Server) -> None:
    """Corrupt a value in the database of a stopped pyetcd or etcd member."""
    snap = member.folder / "data" / "member" / "snap"
    if (snap / "db").exists():
        contents = (snap / "db").read_bytes()
        assert GOOD in contents
        (snap / "db").write_bytes(contents.replace(GOOD, BAD))
        return
    backend = RocksBackend(str(snap / "rocks"))
    rows = [row for row in backend.scan(Bucket.KEY, b"", None) if GOOD in row[1]]
    assert rows
    for key, value in rows:
        backend.put(Bucket.KEY, key, value.replace(GOOD, BAD))
    backend.close()


def with_damaged_follower(cluster: Cluster) -> str:
    """Stop a follower, corrupt its data, and return its name."""
    leader = cluster.leader()
    cluster.ask(leader, "put", "key", GOOD.decode())
    assert eventually(cluster.in_step)
    victim = next(name for name in cluster.members if name != leader)
    cluster.members[victim].stop()
    damage(cluster.members[victim])
    return victim


def refused(cluster: Cluster, name: str) -> str:
    done = etcdctl(cluster.members[name].endpoint, "put", "key", "value")
    return "" if done.returncode == 0 else done.stderr.decode()


@pytest.mark.all
@pytest.mark.parametrize("kinds", ["ooo", "ppp"])
@pytest.mark.parametrize("flags", [(PERIODIC,), COMPACTIONS], ids=["all data", "compactions"])
def test_leader_raises_corrupt_alarm_for_the_corrupt_member(kinds: str, flags: tuple[str, ...], tmp_path: Path) -> None:
    with Cluster(kinds, tmp_path, flags) as cluster:
        victim = with_damaged_follower(cluster)
        if flags is COMPACTIONS:
            # The check skips a follower that is still compacting. Without a majority, the alarm has the member ID 0.
            healthy = [name for name in cluster.members if name != victim]
            cluster.ask(healthy[0], "put", "other", "value")
            cluster.ask(healthy[0], "compact", "3")
            eventually(lambda: all("storing new hash" in cluster.members[name].log_text() for name in healthy))
        cluster.start(victim)
        id = int(cluster.id_of(victim), 16)
        for name in cluster.members:
            alarms = eventually(lambda name=name: cluster.ask(name, "alarm", "list"))  # type: ignore[misc]
            assert alarms.split() == [f"memberID:{id}", "alarm:CORRUPT"]
            assert "etcdserver: corrupt cluster" in refused(cluster, name)
        assert cluster.ask(victim, "get", "key", "--print-value-only", "--consistency=s") == BAD.decode()


@pytest.mark.parametrize("kinds", ["ooo", "ppp"])
def test_corrupt_member_fails_initial_corruption_check(kinds: str, tmp_path: Path) -> None:
    with Cluster(kinds, tmp_path, [AT_START]) as cluster:
        member = cluster.members[with_damaged_follower(cluster)]
        member.launch()
        assert member.process is not None and member.process.wait(60) == 1
        assert "found data inconsistency with peers" in member.log.read_text()
