"""A member starts correctly after a power loss at any point of a restore, an import or a snapshot installation.

To save time, one crash state represents all states that differ only in RocksDB's bookkeeping files. Set
PYETCD_ALL_CRASH_STATES=1 to start a member on every state.
"""

from __future__ import annotations

import os
import re
import subprocess
from contextlib import contextmanager

import pytest

from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.cluster import Cluster, eventually
from tests.clusters.raw_requests import OK, call, put_all
from tests.servers import UPSTREAM_ETCD, NotReady, Server, command_under_test, etcdctl
from tests.storage.traced_disk import TracedDisk, strace
from tests.upstream_tools import require_raft_extension
from tests.variants import further

pytestmark = pytest.mark.all

OLD = {f"key/{number}": "old" for number in range(5)}
NEW = {f"key/{number}": "new" for number in range(40)}
BOOKKEEPING = re.compile(r"/rocks[^/]*/(?!.*\.sst$)")
ALONE = ("--force-new-cluster", "--heartbeat-interval=2", "--election-timeout=10")


@pytest.fixture
def root(tmp_path):
    (tmp_path / "disk").mkdir()
    return (tmp_path / "disk").resolve()


@pytest.fixture
def trace(tmp_path):
    return tmp_path / "trace"


def keys(server):
    status, response = call(server.endpoint, "KV/Range", rpc.RangeRequest(key=b"k", range_end=b"l", serializable=True))
    assert status == OK, response
    return {kv.key.decode(): kv.value.decode() for kv in rpc.RangeResponse.FromString(response).kvs}


@contextmanager
def running(server, command):
    server.command = command
    try:
        server.start()
        yield server
        server.stop()
    finally:
        server.kill()


def selected(states):
    if os.environ.get("PYETCD_ALL_CRASH_STATES") == "1":
        return states.items()
    groups = {}
    for state, (where, acknowledged) in states.items():
        files = tuple((name, data) for name, data in state if data and data[0] and not BOOKKEEPING.search(name))
        groups[files, acknowledged] = state, (where, acknowledged)
    return groups.values()


def outcomes(disk, trace, acknowledgment, server, *flags):
    """Start ``server`` on each crash state. Yield ``(keys or startup error, acknowledged, description)``."""
    pid = trace.read_text().split(maxsplit=1)[0]
    eventually(lambda: re.search(rf"^{pid} +\+\+\+", trace.read_text(), re.MULTILINE))
    server.command, server.flags = command_under_test(), (*server.flags, "--unsafe-no-fsync", *flags)
    for state, (where, acknowledged) in selected(disk.crash_states(trace, acknowledgment)):
        disk.restore(state)
        try:
            server.start()
            found = keys(server)
        except NotReady:
            found = server.log_text(server.log_start).splitlines()[-1]
        finally:
            server.kill()
        yield found, acknowledged, where


def test_interrupted_restore_never_serves_partial_data_and_a_finished_restore_is_durable(tmp_path, root, trace):
    server, snapshot = Server(UPSTREAM_ETCD, tmp_path / "server"), str(tmp_path / "snapshot.db")
    with running(server, UPSTREAM_ETCD):
        put_all(server.endpoint, NEW.items())
        etcdctl(server.endpoint, "snapshot", "save", snapshot).check_returncode()
    server.flags = f"--data-dir={root}/new/parent/data", f"--wal-dir={root}/other/parent/wal"
    disk = TracedDisk(root)
    announce = ("sh", "-c", '"$@" && echo restored snapshot', "sh")
    restore = (*strace(trace), *announce, *command_under_test(), "snapshot", "restore", snapshot, *server.flags)
    subprocess.run(restore, check=True, capture_output=True, timeout=120)
    for found, acknowledged, where in outcomes(disk, trace, b"restored snapshot", server):
        assert found == NEW or (not acknowledged and (found == {} or "restore" in found)), where


@pytest.mark.parametrize("kinds", [further("o"), "oo"], ids=["single node with --wal-dir", "member of a cluster"])
def test_interrupted_import_finishes_at_the_next_start(kinds, tmp_path, root, trace):
    require_raft_extension()
    cluster = Cluster(kinds, tmp_path)
    member = cluster.members["a"]
    member.flags += (f"--data-dir={root}/data", *([f"--wal-dir={root}/wal"] if kinds == "o" else []))
    with cluster:
        cluster.put_all("a", NEW.items())
        member.stop()
        disk = TracedDisk(root)
        with running(member, (*strace(trace), *command_under_test())):
            assert keys(member) == NEW
    for found, _, where in outcomes(disk, trace, b"imported the etcd", member, *(ALONE if kinds == "oo" else ())):
        assert found == NEW, where


@pytest.mark.parametrize("leader", ["p", further("o")], ids=["tables", "bbolt"])
def test_interrupted_snapshot_installation_leaves_the_old_or_the_new_state(leader, tmp_path, root, trace):
    require_raft_extension()
    with Cluster(leader, tmp_path, ("--snapshot-catchup-entries=2", "--snapshot-count=10")) as cluster:
        cluster.put_all("a", OLD.items())
        cluster.announce("b", "p", learner=True)
        member = cluster.members["b"]
        member.flags += (f"--data-dir={root}/data", "--snapshot-count=1000")
        with running(member, command_under_test()):
            assert keys(member) == OLD
        cluster.put_all("a", [*NEW.items()] * 6)
        cluster.members["a"].stop()  # the restart drops the entries that the learner lacks
        cluster.members["a"].start()
        disk = TracedDisk(root)
        with running(member, (*strace(trace), *command_under_test())):
            eventually(lambda: keys(member) == NEW)
    # Without its leader, the member can serve only what its own directory contains.
    for found, acknowledged, where in outcomes(disk, trace, b'"applied snapshot"', member, *ALONE):
        assert found == NEW or (found == OLD and not acknowledged), where
        assert [path.name for path in (root / "data/member/snap").iterdir() if path.suffix != ".snap"] == ["rocks"], (
            where
        )
