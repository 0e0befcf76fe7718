"""An etcd cluster that a pyetcd follower can join."""

from __future__ import annotations

import asyncio
import json
import urllib.request
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from pathlib import Path

from pyetcd.consensus.rafthttp.headers import MemberIdentity
from pyetcd.launch.etcd_process import NAME, identity_flags
from pyetcd.transport.tls.settings import TLSInfo
from tests.clusters.raw_requests import put_all
from tests.consensus.rafthttp.follower import Follower
from tests.servers import Server, etcdctl, free_ports
from tests.upstream_tools import require_tool

TIMEOUT = 60


async def until(fact: Callable[[], object]) -> None:
    async with asyncio.timeout(TIMEOUT):
        while not fact():
            await asyncio.sleep(0.01)


class Cluster:
    """A single-node etcd cluster, and the peer URL that is reserved for the follower."""

    def __init__(self, folder: Path, scheme: str = "http") -> None:
        self.folder = folder
        self.tls: TLSInfo | None = None
        self.server = Server((str(require_tool("etcd")),), folder / "official")
        self.url = url = f"{scheme}://127.0.0.1:{self.server.peer_port}"
        self.server.flags = (f"--listen-peer-urls={url}", *identity_flags(NAME, {NAME: url}))
        self.follower_url = f"{scheme}://127.0.0.1:{next(free_ports)}"

    async def ctl(self, *arguments: str) -> dict[str, object]:
        done = await asyncio.to_thread(etcdctl, self.server.endpoint, *arguments, "-w=json")
        assert done.returncode == 0, done.stderr.decode()
        answer: dict[str, object] = json.loads(done.stdout)
        return answer

    async def put_all(self, pairs: Iterable[tuple[str, str]]) -> None:
        await asyncio.to_thread(put_all, self.server.endpoint, pairs)

    async def join(self) -> MemberIdentity:
        """Add the follower as a learner, and return its identity."""
        answer = await self.ctl("member", "add", "ours", "--learner", f"--peer-urls={self.follower_url}")
        header, member = answer["header"], answer["member"]
        assert isinstance(header, dict)
        assert isinstance(member, dict)
        self.id: int = header["member_id"]
        return MemberIdentity(member["ID"], header["cluster_id"], "3.7.1", (self.follower_url,))

    async def samples(self, prefix: str) -> dict[str, float]:
        """Return the values of etcd's metrics that begin with ``prefix``, by name and labels."""

        def ask() -> bytes:
            with urllib.request.urlopen(f"http://{self.server.endpoint}/metrics", timeout=TIMEOUT) as answer:
                return bytes(answer.read())

        lines = (await asyncio.to_thread(ask)).decode().splitlines()
        pairs = (line.rpartition(" ") for line in lines if line.startswith(prefix))
        return {name: float(value) for name, _, value in pairs}

    async def active_peers(self) -> float:
        return sum((await self.samples("etcd_network_active_peers")).values())


@asynccontextmanager
async def following(cluster: Cluster) -> AsyncIterator[Follower]:
    follower = Follower(await cluster.join(), {cluster.id: cluster.url}, cluster.folder, cluster.tls)
    try:
        yield follower
    finally:
        follower.close()


def keys(follower: Follower) -> list[int]:
    """Return the key numbers of the puts in the follower's Raft log."""
    found = [entry.Data.partition(b"key")[2][:4] for entry in follower.entries.values() if b"key" in entry.Data]
    return [int(name) for name in found]
