"""Peers that run on one event loop, for tests of the peer transport."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from pyetcd.consensus.rafthttp.headers import MemberIdentity
from pyetcd.pb import raft_pb2
from tests.consensus.rafthttp.follower import Follower
from tests.servers import free_ports

CLUSTER = 0xE


async def until(fact: Callable[[], object]) -> None:
    async with asyncio.timeout(60):
        while not fact():
            await asyncio.sleep(0.005)


def url() -> str:
    return f"http://127.0.0.1:{next(free_ports)}"


def heartbeat(to: int, size: int = 0) -> tuple[int, int, bytes]:
    message = raft_pb2.Message(type=raft_pb2.MsgHeartbeat, to=to, term=1, context=b"x" * size)
    return to, message.type, message.SerializeToString()


class RecordingFollower(Follower):
    """A follower that records the messages that it receives."""

    def __init__(self, *arguments: Any) -> None:
        self.seen: list[tuple[int, bytes]] = []
        super().__init__(*arguments)

    def received(self, sender: int, data: bytes) -> None:
        self.seen.append((sender, data))


@asynccontextmanager
async def members(*clusters: int) -> AsyncIterator[list[RecordingFollower]]:
    """Yield members 1, 2, … as peers of each other. Each member has the cluster ID that is given for it."""
    urls = {number: url() for number in range(1, len(clusters) + 1)}
    found = [
        RecordingFollower(
            MemberIdentity(id, cluster, "3.7.1", (urls[id],)), {other: urls[other] for other in urls if other != id}
        )
        for id, cluster in zip(urls, clusters, strict=True)
    ]
    try:
        yield found
    finally:
        for member in found:
            member.close()


def streams(member: Follower, id: int) -> int:
    return len(member.transport.peers[id]._writers)


class UnresponsivePeer:
    """A peer that accepts connections but reads nothing, or accepts stream requests but sends no messages."""

    def __init__(self, answer: bytes = b"") -> None:
        self.url = url()
        self._answer = answer
        self.connections = 0
        self._writers: list[asyncio.StreamWriter] = []
        """Prevents the garbage collector from closing connections that are no longer read."""

    async def __aenter__(self) -> UnresponsivePeer:
        port = int(self.url.rpartition(":")[2])
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", port, limit=1)
        return self

    async def __aexit__(self, *_: object) -> None:
        self._server.close()
        for writer in self._writers:
            writer.close()

    async def _serve(self, _reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        self._writers.append(writer)
        writer.write(self._answer)
