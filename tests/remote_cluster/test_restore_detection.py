"""A restore is told apart from deletions and a compaction, which leave the same keys."""

from contextlib import closing

import pytest

from pyetcd.pb.kv_pb2 import Event, KeyValue
from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.cluster_identity import ClusterIdentity
from pyetcd.remote_cluster.errors import ClusterUnavailable, WrongCluster
from tests.migrate.workload import Client
from tests.restores import restore_in_place
from tests.servers import Server, command_under_test, etcdctl
from tests.upstream_tools import require_tool

BUMP = "--bump-revision=1000", "--mark-compacted"


class MemoryStore(dict):
    save = dict.update


@pytest.fixture(params=["etcd", "pyetcd"])
def server(request, tmp_path):
    is_own = request.param == "pyetcd"
    with Server(command_under_test() if is_own else [str(require_tool(request.param))], tmp_path / "server") as found:
        Client(found.endpoint).put(b"old", b"1")
        found.restore_tool = command_under_test() if is_own else [require_tool("etcdutl")]
        yield found


@pytest.fixture
def identity(server):
    with closing(ClusterClient([server.endpoint])) as client:
        found = ClusterIdentity(client, MemoryStore(), "cluster", lambda _: None, lambda: "Advice")
        found.adopt_or_verify()
        yield found


def restore(server, *flags):
    snapshot = server.folder / "saved.db"
    assert etcdctl(server.endpoint, "snapshot", "save", str(snapshot)).returncode == 0
    restore_in_place(server, snapshot, server.restore_tool, *flags)
    server.start()


def test_cluster_is_recognized_after_deletions_a_compaction_and_a_restart(server, identity):
    client = Client(server.endpoint)
    client.put(b"new", b"1")
    identity.refresh()
    client.delete(b"new")
    client.compact(client.revision())
    server.kill()
    server.start()
    identity.verify(server.endpoint)


@pytest.mark.all
def test_restore_that_only_undoes_a_deletion_is_refused_without_a_log_position(server, identity):
    """An earlier version saved no log position, and a login can lack the right to read it."""
    identity.record_event(Event(type=Event.DELETE, kv=KeyValue(key=b"old", mod_revision=3)))
    record = identity.as_dict()["cluster"]
    del record["log"]
    identity.state_file.save(cluster=record)
    restore(server, *BUMP)
    with pytest.raises(WrongCluster, match="still has the key old"):
        ClusterIdentity(identity.client, identity.state_file, "cluster", lambda _: None, str).verify(server.endpoint)


@pytest.mark.all
def test_restore_with_a_bump_is_refused_and_never_becomes_the_known_cluster(server, identity):
    restore(server, *BUMP)
    with pytest.raises(ClusterUnavailable):
        identity.refresh()
    with pytest.raises(WrongCluster, match=r"restored from a snapshot.*Advice$"):
        identity.verify(server.endpoint)
    assert "restored from a snapshot" in identity.state_file.get("cluster")["mismatch"]
