"""A follower built on pyetcd's peer transport runs in a cluster of etcd members."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from pyetcd.launch.certificates import Authority
from pyetcd.operations.metrics.exposition import render
from pyetcd.operations.metrics.peer_collector import PeerCollector
from pyetcd.pb import raft_pb2
from pyetcd.storage.bbolt.reader import BboltReader
from pyetcd.transport.tls.settings import TLSInfo
from tests.consensus.rafthttp.etcd_cluster import Cluster, following, keys, until
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    require_tool("etcdctl")
    cluster = Cluster(tmp_path)
    cluster.server.start()
    yield cluster
    cluster.server.stop()


def test_pyetcd_learner_receives_all_entries_from_an_etcd_cluster_and_is_promoted(cluster: Cluster) -> None:
    async def main() -> None:
        async with following(cluster) as follower:
            await cluster.put_all((f"key{number:04}", "x") for number in range(20))
            await until(lambda: keys(follower) == list(range(20)))
            assert await cluster.active_peers() == 1
            await cluster.ctl("member", "promote", f"{follower.transport.identity.id:x}")
            await cluster.ctl("put", "key0020", "it takes two now")
            assert keys(follower) == list(range(21))

    asyncio.run(main())


def test_follower_reconnects_after_the_etcd_member_restarts(cluster: Cluster) -> None:
    async def main() -> None:
        async with following(cluster) as follower:
            await cluster.ctl("put", "key0000", "x")
            await until(lambda: keys(follower) == [0])
            await asyncio.to_thread(cluster.server.kill)
            await until(lambda: follower.transport.peers[cluster.id].status.active_since is None)
            await asyncio.to_thread(cluster.server.start)
            await cluster.ctl("put", "key0001", "x")
            await until(lambda: keys(follower) == [0, 1])
            assert follower.log.count("peer became active") == 2

    asyncio.run(main())


def test_peer_metrics_have_the_same_names_and_labels_as_in_etcd(cluster: Cluster) -> None:
    names = ("active_peers", "peer_sent_bytes_total", "peer_received_bytes_total", "peer_round_trip_time_seconds_count")

    async def main() -> None:
        async with following(cluster) as follower:
            own, other = follower.transport.identity.id, cluster.id
            status = follower.transport.peers[other].status
            collector = PeerCollector(own, lambda: [status], dict)
            await until(lambda: status.round_trips.count)
            while not await cluster.samples("etcd_network_peer_round_trip"):
                pass  # etcd has not probed the follower yet
            text = render(collector.collect()).decode().replace(f"{own:x}", "A").replace(f"{other:x}", "B")
            theirs = await cluster.samples("etcd_network_")
            swapped = {name.replace(f"{own:x}", "B").replace(f"{other:x}", "A") for name in theirs}
            for name in names:
                (line,) = (line for line in text.splitlines() if line.startswith(f"etcd_network_{name}{{"))
                assert line.rpartition(" ")[0] in swapped

    asyncio.run(main())


def test_follower_receives_a_snapshot_from_etcd_and_then_later_entries(cluster: Cluster) -> None:
    async def main() -> None:
        cluster.server.stop()
        cluster.server.flags += ("--snapshot-count=10", "--snapshot-catchup-entries=1")
        cluster.server.start()
        # The in-memory Raft log is compacted every 100 entries.
        await cluster.put_all((f"key{number:04}", "x" * 1000) for number in range(110))
        async with following(cluster) as follower:
            received = follower.transport.peers[cluster.id].status.received_snapshots
            await until(lambda: received.successes)
            await cluster.ctl("put", "key0110", "x")
            await until(lambda: keys(follower) == [110])
            assert (received.successes, received.in_flight) == (1, 0)
        (file,) = cluster.folder.glob("*.snap.db")
        assert int(file.name[:16], 16) > 100
        with BboltReader(str(file)) as reader:
            reader.check()
            assert len(list(reader.rows("key"))) == 110

    asyncio.run(main())


def test_etcd_accepts_a_snapshot_from_pyetcd(cluster: Cluster) -> None:
    """The etcd leader stores the snapshot, and its Raft library ignores the message."""

    async def blocks() -> AsyncIterator[bytes]:
        for _ in range(100):
            yield b"x" * 100_000

    async def main() -> None:
        async with following(cluster) as follower:
            own = follower.transport.identity.id
            message = raft_pb2.Message(
                type=raft_pb2.MsgSnap, to=cluster.id, term=1, snapshot={"metadata": {"index": 1}}
            )
            setattr(message, "from", own)
            follower.transport.send_snapshot(cluster.id, message.SerializeToString(), blocks())
            await until(lambda: follower.snapshots)
            assert follower.snapshots == [(cluster.id, True)]
        stored = cluster.server.data_dir / "member" / "snap" / "0000000000000001.snap.db"
        assert stored.stat().st_size == 10_000_000

    asyncio.run(main())


def test_follower_replicates_from_etcd_over_mutual_tls_with_an_allowed_cn(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, "https")
    authority = Authority(tmp_path / "certificates")
    pair = authority.issue("member", "member", ips=["127.0.0.1"])
    cluster.tls = TLSInfo(
        cert_file=pair.cert, key_file=pair.key, trusted_ca_file=authority.file, allowed_cns=("member",)
    )
    cluster.server.flags += (
        f"--peer-cert-file={pair.cert}",
        f"--peer-key-file={pair.key}",
        f"--peer-trusted-ca-file={authority.file}",
        "--peer-cert-allowed-cn=member",
    )

    async def main() -> None:
        async with following(cluster) as follower:
            await cluster.ctl("put", "key0000", "x")
            await until(lambda: keys(follower) == [0])
            assert await cluster.active_peers() == 1

    cluster.server.start()
    try:
        asyncio.run(main())
    finally:
        cluster.server.stop()


def test_lagging_follower_catches_up_with_an_etcd_leader_without_rejecting_any_append(cluster: Cluster) -> None:
    """etcd 3.7 sends the last part of a backlog first."""

    async def main() -> None:
        await cluster.put_all([("large", letter * 120_000) for letter in "xy"] * 20)
        async with following(cluster) as follower:
            follower.patient = True
            await until(lambda: sum(b"large" in entry.Data for entry in follower.entries.values()) == 40)
            assert not follower.refused

    asyncio.run(main())
