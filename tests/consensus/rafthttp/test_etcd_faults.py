"""A pyetcd follower misses no entries while etcd members are killed or paused."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyetcd.consensus.rafthttp import stream_reader
from tests.consensus.rafthttp.etcd_cluster import TIMEOUT, Cluster, keys, until
from tests.consensus.rafthttp.follower import Follower
from tests.servers import Server, etcdctl
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all


class Three(Cluster):
    """A three-member etcd cluster. Commands are sent to the first member."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.others = [Server((str(require_tool("etcd")),), folder / name) for name in ("second", "third")]
        self.servers = [self.server, *self.others]
        known = ",".join(f"m{at}={url_of(server)}" for at, server in enumerate(self.servers))
        for at, server in enumerate(self.servers):
            server.flags = (
                f"--name=m{at}",
                f"--initial-advertise-peer-urls={url_of(server)}",
                f"--initial-cluster={known}",
                "--strict-reconfig-check=false",  # otherwise the members must be connected for five seconds first
            )

    async def start(self) -> None:
        for server in self.servers:
            server.launch()
        await self.put("ready")

    async def put(self, key: str) -> None:
        """Put a key, and retry while there is no leader. A put that fails may still be applied."""
        async with asyncio.timeout(TIMEOUT):
            while (await asyncio.to_thread(etcdctl, self.server.endpoint, "put", key, "x")).returncode:
                pass

    async def follow(self) -> Follower:
        own = await self.join()
        members = (await self.ctl("member", "list"))["members"]
        assert isinstance(members, list)
        others = {member["ID"]: member["peerURLs"][0] for member in members if member["ID"] != own.id}
        return Follower(own, others, self.folder)

    async def leader(self) -> int:
        status = await self.ctl("endpoint", "status")
        leader: int = status[0]["Status"]["leader"]  # type: ignore[index]
        return leader


def different(found: list[int]) -> list[int]:
    """Return the distinct values in their original order."""
    return list(dict.fromkeys(found))


def url_of(server: Server) -> str:
    return f"http://127.0.0.1:{server.peer_port}"


@pytest.fixture
def three(tmp_path: Path) -> Iterator[Three]:
    require_tool("etcdctl")
    three = Three(tmp_path)
    yield three
    for server in three.servers:
        server.stop()


def test_pyetcd_follower_misses_no_entry_while_etcd_members_are_killed_and_restarted(three: Three) -> None:
    async def main() -> None:
        await three.start()
        follower = await three.follow()
        peers = follower.transport.peers.values()
        await until(lambda: all(peer.status.active_since for peer in peers))
        for number, server in enumerate(three.others):
            await asyncio.to_thread(server.kill)
            await three.put(f"key{number:04}")
            server.launch()
            await until(lambda: all(peer.status.active_since for peer in peers))
        await three.put("key0002")
        await until(lambda: different(keys(follower)) == [0, 1, 2])
        follower.close()

    asyncio.run(main())


def test_follower_detects_a_paused_etcd_leader_and_reconnects(three: Three, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stream_reader, "PROGRESS_TIMEOUT", 2.0)  # heartbeats come every 5/3 s

    async def main() -> None:
        await three.start()
        follower = await three.follow()
        leader = follower.transport.peers[await three.leader()]
        await until(lambda: leader.status.active_since)
        frozen = next(server for server in three.servers if url_of(server) == leader.urls.current)
        os.kill(frozen.pid, signal.SIGSTOP)
        await until(lambda: leader.status.active_since is None)
        os.kill(frozen.pid, signal.SIGCONT)
        await until(lambda: leader.status.active_since)
        await three.put("key0000")
        await until(lambda: different(keys(follower)) == [0])
        follower.close()

    asyncio.run(main())
