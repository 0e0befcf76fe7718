"""etcd 3.7.1 starts on a WAL that pyetcd wrote, and pyetcd reads the entries that etcd appended."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

from pyetcd.consensus.raft import SingleNodeEngine, bootstrap_entries
from pyetcd.launch.polling import poll
from pyetcd.pb import metadata_pb2, raft_internal_pb2
from pyetcd.state.cluster.membership import MemberInfo
from pyetcd.storage.wal_reader import list_segments, read_wal
from tests.servers import etcdctl, free_ports
from tests.storage.stepped import METADATA, SteppedLog
from tests.upstream_tools import require_tool

ME = 0x8E9E05C52164694D
KEYS = 400


def put(number: int) -> bytes:
    request = raft_internal_pb2.InternalRaftRequest()
    request.header.ID = number
    request.put.key = b"k%04d" % number
    request.put.value = b"v%d" % number * 100
    data: bytes = request.SerializeToString()
    return data


def write_log(path: Path) -> None:
    """Write the WAL of a member that ran, restarted, and wrote KEYS keys over several segments."""
    context = MemberInfo(ME, ("http://localhost:2380",), "default").to_json()
    engine = SingleNodeEngine.bootstrap(ME, bootstrap_entries([(ME, context)]))
    path.parent.mkdir(parents=True)
    log = SteppedLog(path)
    engine.campaign()
    for number in range(-2, KEYS, 2):
        if number >= 0:
            engine.propose([(put(number), None), (put(number + 1), None)])
        while ready := engine.ready():
            log.wal.save(ready, log.heard.append)
            log.settle()
            engine.persisted(ready)
            if ready.committed:
                engine.applied(ready.committed[-1].index)
    log.close()


def ask(port: int, *arguments: str) -> str:
    return etcdctl(f"127.0.0.1:{port}", *arguments).stdout.decode()


def test_etcd_starts_on_a_pyetcd_wal_and_pyetcd_reads_the_entries_that_etcd_appends(tmp_path: Path) -> None:
    write_log(tmp_path / "data" / "member" / "wal")
    before = len(list_segments(str(tmp_path / "data" / "member" / "wal")))
    port = next(free_ports)
    url = f"http://127.0.0.1:{port}"
    command = [str(require_tool("etcd")), "--data-dir", str(tmp_path / "data"), "--log-level", "error"]
    command += ["--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", "http://127.0.0.1:0"]
    with open(tmp_path / "etcd.log", "wb") as output:
        server = subprocess.Popen(command, stdout=output, stderr=output)
    try:
        poll(lambda: "k0000" in ask(port, "get", "k0000") or server.poll() is not None, 120, 0.2)
        listed = ask(port, "get", "k", "--prefix", "--keys-only").split()
        assert listed == [f"k{number:04}" for number in range(KEYS)], (tmp_path / "etcd.log").read_text()
        assert "v7v7v7" in ask(port, "get", "k0007")
        ask(port, "put", "after", "all")
    finally:
        server.terminate()
        server.wait(120)
    contents = read_wal(str(tmp_path / "data" / "member" / "wal"))
    assert before >= 2 and b"after" in contents.entries[-1].data
    assert contents.hard_state.term == 3 and contents.entries[KEYS + 1].index == KEYS + 2
    shutil.rmtree(tmp_path / "data")


def test_wal_metadata_parses_as_etcd_metadata() -> None:
    metadata = metadata_pb2.Metadata.FromString(METADATA)
    assert metadata.NodeID == ME
