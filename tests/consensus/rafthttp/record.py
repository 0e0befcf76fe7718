"""Records the peer traffic between etcd members.

``python -m tests.consensus.rafthttp.record`` writes ``testdata/*.gz``. Each member advertises a proxy in front of its
peer port. The proxy records both directions of every connection.
"""

from __future__ import annotations

import gzip
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from socket import socket

from pyetcd.launch.etcd_process import identity_flags
from tests.migrate.proxy import Proxy
from tests.servers import Server, etcdctl
from tests.upstream_tools import require_tool

TESTDATA = Path(__file__).parent / "testdata"
STREAMS = (b"GET /raft/stream/message/", b"GET /raft/stream/msgapp/")
SINGLE = (b"POST /raft HTTP", b"POST /raft/snapshot")


class Recorder(Proxy):
    """A proxy in front of one peer port."""

    def __init__(self, server: Server) -> None:
        self._sent: defaultdict[tuple[socket, socket], bytearray] = defaultdict(bytearray)
        super().__init__(f"127.0.0.1:{server.peer_port}")
        self.url = f"http://{self.endpoint}"

    @property
    def connections(self) -> list[tuple[bytearray, bytearray]]:
        """The bytes that each end of each connection has sent and received."""
        return [(data, self._sent[target, source]) for (source, target), data in list(self._sent.items())]

    def _receive(self, source: socket, target: socket) -> bytes:
        data = super()._receive(source, target)
        self._sent[source, target].extend(data)
        return data


def members(folder: Path) -> tuple[list[Server], list[Recorder]]:
    """Return three members and their recording proxies. The third member joins later."""
    servers = [Server((str(require_tool("etcd")),), folder / name) for name in "abc"]
    recorders = list(map(Recorder, servers))
    for name, server in zip("abc", servers, strict=True):
        known = {each: recorders[at].url for at, each in enumerate("abc" if name == "c" else "ab")}
        server.flags = (
            *identity_flags(name, known),
            f"--advertise-client-urls=http://{server.endpoint}",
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


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        servers, recorders = members(Path(folder))
        try:
            run_scenario(servers, recorders[2].url)
        finally:
            for server in servers:
                server.stop()
        for name, data in select_recordings(recorders):
            (TESTDATA / f"{name}.gz").write_bytes(gzip.compress(data, mtime=0))
            print(name, len(data))


if __name__ == "__main__":
    main()
