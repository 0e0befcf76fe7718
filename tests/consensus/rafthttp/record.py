"""Records the peer traffic between etcd members.

``python -m tests.consensus.rafthttp.record`` writes ``testdata/*.gz``. Each member advertises a proxy in front of its
peer port. The proxy records both directions of every connection.
"""

from __future__ import annotations

import asyncio
import gzip
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from tests.servers import Server, etcdctl, free_ports
from tests.upstream_tools import require_tool

TESTDATA = Path(__file__).parent / "testdata"
STREAMS = (b"GET /raft/stream/message/", b"GET /raft/stream/msgapp/")
SINGLE = (b"POST /raft HTTP", b"POST /raft/snapshot")


class Recorder:
    """A proxy in front of one peer port."""

    def __init__(self, target: int) -> None:
        self.port = next(free_ports)
        self.target = target
        self.connections: list[tuple[bytearray, bytearray]] = []

    async def start(self) -> None:
        await asyncio.start_server(self._serve, "127.0.0.1", self.port)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        asked, answered = bytearray(), bytearray()
        self.connections.append((asked, answered))
        try:
            back_reader, back_writer = await asyncio.open_connection("127.0.0.1", self.target)
        except OSError:
            writer.close()
            return
        await asyncio.gather(_copy(reader, back_writer, asked), _copy(back_reader, writer, answered))


async def _copy(source: asyncio.StreamReader, sink: asyncio.StreamWriter, kept: bytearray) -> None:
    with suppress(ConnectionError):
        while data := await source.read(1 << 16):
            kept += data
            sink.write(data)
            await sink.drain()
    sink.close()


def members(folder: Path) -> tuple[list[Server], list[Recorder]]:
    """Return three members and their recording proxies. The third member joins later."""
    servers = [Server((str(require_tool("etcd")),), folder / name) for name in "abc"]
    recorders = [Recorder(server.peer_port) for server in servers]
    urls = [f"http://127.0.0.1:{recorder.port}" for recorder in recorders]
    for at, (name, server) in enumerate(zip("abc", servers, strict=True)):
        known = ",".join(f"{n}={url}" for n, url in zip("abc"[: max(2, at + 1)], urls, strict=False))
        server.flags = (
            f"--name={name}",
            f"--initial-advertise-peer-urls={urls[at]}",
            f"--advertise-client-urls=http://{server.endpoint}",
            f"--initial-cluster={known}",
            f"--initial-cluster-state={'existing' if name == 'c' else 'new'}",
            "--snapshot-count=20",
            "--snapshot-catchup-entries=5",
        )
    return servers, recorders


def run_scenario(servers: list[Server], joiner_url: str) -> None:
    """Run the recorded scenario: an election, some writes, a learner that needs a snapshot, and more writes."""
    a, b, c = servers
    a.launch()
    b.start()
    for number in range(110):  # the in-memory Raft log is compacted every 100 entries
        etcdctl(a.endpoint, "put", f"key{number}", "x" * number)
    while etcdctl(a.endpoint, "member", "add", "c", "--learner", f"--peer-urls={joiner_url}").returncode:
        pass  # etcd rejects the request until the members have been connected for five seconds
    c.start()
    etcdctl(b.endpoint, "put", "last", "one")


def select_recordings(recorders: list[Recorder]) -> Iterator[tuple[str, bytes]]:
    """Yield the name and contents of each file to record.

    For each stream type, the request and response of the busiest connection are recorded. For each other request type,
    one request is recorded. Connections are reused, so that recording also includes any later requests on the
    connection.
    """
    everything = [connection for recorder in recorders for connection in recorder.connections]
    for start in STREAMS:
        asked, answered = max((c for c in everything if c[0].startswith(start)), key=lambda c: len(c[1]))
        name = start.split(b"/")[3].decode()
        yield f"{name}.request", bytes(asked)
        yield f"{name}.answer", bytes(answered)
    for start in SINGLE:
        found = [bytes(asked[asked.rindex(start) :]) for asked, _ in everything if start in asked]
        yield "snapshot.request" if b"snapshot" in start else "pipeline.request", min(found, key=len)


async def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        servers, recorders = members(Path(folder))
        for recorder in recorders:
            await recorder.start()
        try:
            await asyncio.to_thread(run_scenario, servers, f"http://127.0.0.1:{recorders[2].port}")
        finally:
            for server in servers:
                await asyncio.to_thread(server.stop)
        for name, data in select_recordings(recorders):
            (TESTDATA / f"{name}.gz").write_bytes(gzip.compress(data, mtime=0))
            print(name, len(data))


if __name__ == "__main__":
    asyncio.run(main())
