"""Events that resemble a wiped, restored or replaced cluster, and after which replication must continue."""

import shutil
import signal
from contextlib import ExitStack, closing
from itertools import product

import pytest
from pyetcd.migrate.state.state_file import StateFile

from pyetcd.remote_cluster.client import ClusterClient
from pyetcd.remote_cluster.cluster_identity import ClusterIdentity
from tests.migrate.changed_clusters.scene import BUMP, Scene
from tests.migrate.events import WRONG_CLUSTER_ERROR
from tests.migrate.source_clusters import three_member_cluster
from tests.migrate.workload import Client, until
from tests.servers import etcdctl
from tests.upstream_tools import require_tool
from tests.variants import once_each

pytestmark = pytest.mark.all
MIGRATIONS = ("mirror following", "mirror reversing", "move following", "move reversing", "export following")


def remote_clusters(scene):
    return [each for each in (scene.source, scene.target) if each is not scene.process]


def outage(scene):
    for server in remote_clusters(scene):
        server.stop()
        server.start()


def overtaking_compaction(scene):
    """The newest keys that the migration knows are deleted, as they would be by a restore."""
    scene.stop()
    server = scene.primary if scene.primary is not scene.process else scene.source
    client = scene.client(server)
    for key in sorted(scene.expected.keys() & {b"/following", b"/reversing", b"/leased"}):
        scene.delete(key) if server is scene.primary else client.delete(key)
    client.compact(client.revision())
    scene.process.launch()
    assert until(lambda: scene.keys(scene.primary))


def defragmentation(scene):
    for server in remote_clusters(scene):
        password = scene.client(server).password
        assert etcdctl(server.endpoint, *[f"--user=root:{password}"] * bool(password), "defrag").returncode == 0


def foreign_write(scene):
    """The write is compacted at once, so the standby is ahead and has no history, as after a restore with a bump."""
    scene.stop()
    client = scene.client(scene.source if scene.primary is scene.target else scene.target)
    client.put(b"stray", b"1")
    client.delete(b"stray")
    client.compact(client.revision())
    scene.process.launch()
    assert until(lambda: scene.keys(scene.primary))


def restored_earlier(scene):
    outage(scene)
    overtaking_compaction(scene)


EVENTS = {
    each.__name__: each for each in (outage, overtaking_compaction, defragmentation, foreign_write, restored_earlier)
}
ROWS = [row for row in product(EVENTS, MIGRATIONS) if row != ("foreign_write", "mirror following")]


@pytest.mark.parametrize(("event", "migration"), once_each(ROWS, lambda event, _: event))
def test_replication_continues_after_an_ordinary_event(event, migration, tmp_path):
    method, state = migration.split()
    with Scene(method, tmp_path) as scene:
        scene.start_source()
        if event == "restored_earlier":
            scene.save(scene.source, tmp_path / "earlier.db")
            scene.restore(scene.source, tmp_path / "earlier.db", *BUMP)
            scene.put(b"/restored")
        scene.reach(state)
        EVENTS[event](scene)
        scene.put(b"/afterward")
        scene.wait_for_replication()
        assert "changed_clusters" not in scene.status()
        assert not WRONG_CLUSTER_ERROR.search(scene.process.log_text(0))


def test_lagging_and_replaced_members_belong_to_the_known_cluster(tmp_path):
    first, second, last = members = three_member_cluster(require_tool("etcd"), tmp_path, election_ms=500)
    with ExitStack() as stack:
        for each in members:
            stack.callback(each.kill)
            each.launch()
        assert until(lambda: etcdctl(first.endpoint, "put", "static", "1").returncode == 0)
        client = stack.enter_context(closing(ClusterClient([each.endpoint for each in members])))
        identity = ClusterIdentity(client, StateFile(tmp_path), "cluster", lambda _: None, str)
        identity.adopt_or_verify()

        def write_and_compact():
            for number in range(20):
                assert until(lambda n=number: etcdctl(first.endpoint, "put", f"busy{n % 2}", "1").returncode == 0)
            Client(first.endpoint).compact(Client(first.endpoint).revision())
            identity.refresh()

        def is_recognized():
            identity.mark_unverified()
            identity.check_endpoints(strict=True)
            return identity.is_verified(last.endpoint)

        last.process.send_signal(signal.SIGSTOP)
        write_and_compact()
        last.process.send_signal(signal.SIGCONT)
        assert until(is_recognized)

        member = f"{client.status(last.endpoint).header.member_id:x}"
        assert until(lambda: etcdctl(first.endpoint, "member", "remove", member).returncode == 0)
        last.kill()
        shutil.rmtree(last.data_dir)
        write_and_compact()
        add = "member", "add", "m2", f"--peer-urls=http://127.0.0.1:{last.peer_port}"
        assert until(lambda: etcdctl(second.endpoint, *add).returncode == 0)
        last.flags += ("--initial-cluster-state=existing",)
        last.launch()
        assert until(is_recognized) and not identity.mismatch
