"""Clusters of old etcd releases migrate completely, or are refused before anything changes."""

import json
import subprocess
import sys
import urllib.request
from contextlib import closing

import pytest

from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.cluster import eventually
from tests.histories import methods
from tests.histories.cluster import AgedCluster, patiently, program
from tests.migrate.methods.move.move_process import Move
from tests.migrate.methods.replace.harness import Load
from tests.migrate.workload import Client, Writer
from tests.upstream_tools import ROOT
from tests.variants import further

pytestmark = pytest.mark.all


@pytest.mark.parametrize("seed", [further(1), 2, further(3)])
def test_every_method_keeps_a_generated_history_or_refuses_it(seed, tmp_path):
    _, outcomes = methods.migrate_history(seed, tmp_path)
    assert len(outcomes) == len(methods.METHODS) and methods.KEPT in outcomes.values()


def test_history_command_runs_a_seed_in_a_worker_process():
    for release in ("3.4.16", "3.5.16", "3.5", "3.7"):
        program(release)  # This skips the test if a release is missing, which the worker cannot do.
    command = [sys.executable, "-m", "tests.histories", "--seeds=1", "--only=restore"]
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert (result.returncode, result.stdout.splitlines()[-1:]) == (0, ["1 passed, 0 failed"]), result


@pytest.fixture
def promoted(tmp_path):
    """Three members of etcd 3.5.16, of which two joined as learners."""
    with AgedCluster("3.5.16", tmp_path) as cluster:
        cluster.start()
        for _ in range(2):
            cluster.promote(cluster.add_learner())
        cluster.write()
        yield cluster


def test_promoted_members_are_imported_under_writes_and_survive_each_loss(promoted):
    contents = promoted.contents()
    with Load(promoted.endpoints) as load:
        assert not methods.import_members(promoted)
        load.settle(promoted.endpoints)
    methods.check_members(promoted, promoted.pids(), contents)


def test_promoted_members_are_moved_under_writes_and_the_target_survives_each_loss(promoted, tmp_path):
    contents, seed, writer = promoted.contents(), tmp_path / "seed.db", Writer("w", *promoted.endpoints, pause=0.02)
    with (
        AgedCluster("pyetcd", tmp_path / "target", 3) as target,
        closing(Move(promoted, target, tmp_path / "move", f"--seed={seed}")) as moving,
    ):
        writer.start()
        try:
            assert methods.start_move(moving, target, seed)
            eventually(lambda: writer.acknowledged > 50)
            moving.send("verify")
            moving.send("cutover")
        finally:
            writer.finish()
        assert not writer.lost(Client(target.endpoints[0]).get_all())
        methods.check_members(target, target.pids(), contents)


def test_idle_compacted_cluster_is_replaced_through_snapshots_by_pyetcd_but_not_by_etcd_3_6(promoted, tmp_path):
    promoted.kill()
    promoted.start()  # After a restart, a new member needs a snapshot.
    revision = promoted.ask("KV/Put", rpc.PutRequest(key=b"last")).header.revision
    promoted.send("KV/Compact", rpc.CompactionRequest(revision=revision, physical=True))
    contents = promoted.contents()
    assert methods.replace_with_etcd(promoted, tmp_path, contents) == methods.REFUSED
    assert methods.replace(promoted, tmp_path, contents) == methods.KEPT


def test_pyetcd_is_refused_in_a_cluster_of_etcd_3_4_but_imports_its_last_member(tmp_path):
    with AgedCluster("3.4.16", tmp_path, 2) as cluster:
        cluster.start()
        cluster.write()
        assert "to etcd 3.5 first" in methods.import_members(cluster)
        cluster.release = "pyetcd"
        with pytest.raises(AssertionError, match="cannot join a cluster of version"):
            cluster.add_learner()
        joining = cluster.members.pop("m2")
        cluster.remove("m1")
        cluster.members["m2"] = joining
        cluster.remove("m2")
        assert methods.in_place(cluster, tmp_path, cluster.contents()) == methods.KEPT


@pytest.mark.parametrize("later_writes", [1, 25], ids=["in the log", "in the snapshot"])
def test_v2_keys_are_refused_unless_the_operator_drops_them(later_writes, tmp_path):
    def v2(method, path):
        request = urllib.request.Request(f"http://{cluster.endpoint}/v2/keys/{path}", b"value=1", method=method)
        patiently(lambda: urllib.request.urlopen(request, timeout=60).close())

    with AgedCluster("3.5.16", tmp_path) as cluster:
        cluster.start("--enable-v2")
        for path in ("network/config", "_hidden", "leased?ttl=86400", "gone/a", "deleted"):
            v2("PUT", path)
        for path in ("gone?recursive=true", "deleted"):
            v2("DELETE", path)
        cluster.write(later_writes)
        contents = cluster.contents()
        assert "v2 keys ('/_hidden', '/leased', '/network/config')" in methods.import_members(cluster)
        member, file = cluster.members["m0"], tmp_path / "etcd.json"
        urls = {f"{kind}-client-urls": member.url for kind in ("listen", "advertise")}
        urls["listen-peer-urls"] = cluster.peer_url("m0")
        file.write_text(json.dumps({"data-dir": str(member.data_dir), "v2-deprecation": "not-yet", **urls}))
        member.kill()
        cluster.launch("m0", f"--config-file={file}", release="pyetcd")
        assert not cluster.serves("m0") and "it may have v2 keys" in member.log_text(member.log_start)
        cluster.flags = ("--v2-deprecation=write-only-drop-data",)
        assert not methods.import_members(cluster)
        assert cluster.contents() == contents
