"""Version 0.1.0 hashed the empty row of every restore. Its clusters upgrade, and its archives stay whole."""

import pytest

from pyetcd.pb import rpc_pb2 as rpc
from tests.backup.archiver import BackupProcess, backup
from tests.clusters.cluster import eventually
from tests.histories.cluster import AgedCluster
from tests.restores import bump_snapshot
from tests.upgrades.versions import installed
from tests.upstream_tools import require_raft_extension

pytestmark = pytest.mark.all
CHECKS = ("--corrupt-check-time=1s", "--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true")


def restart_each(cluster, *flags):
    for name, member in cluster.members.items():
        member.stop()
        cluster.launch(name, *flags)
        assert cluster.serves(name), member.log_text()[-3000:]
        cluster.settle()


def hashes(cluster):
    return {cluster.ask("Maintenance/HashKV", rpc.HashKVRequest(), each).hash for each in cluster.endpoints}


def test_twice_restored_cluster_of_27b3ca18_upgrades_without_an_alarm_and_keeps_its_archive(tmp_path):
    require_raft_extension()
    earlier = installed("27b3ca18", engine=True)
    with AgedCluster("pyetcd", tmp_path, 3) as cluster:
        cluster.start()
        cluster.write()
        snapshot = cluster.save()
        cluster.kill()
        for _ in range(2):
            bump_snapshot(snapshot, 1000)
        cluster.restore(snapshot, *earlier)
        for name in cluster.members:
            cluster.launch(name, release=earlier)
        cluster.settle()
        before = hashes(cluster)
        with BackupProcess(cluster.endpoint, tmp_path / "archive") as archiver:
            eventually(lambda: "skipped the hash comparison" not in backup("check", *archiver.words).stdout, 120)
        assert backup("check", *archiver.words).returncode == 0

        restart_each(cluster)
        restart_each(cluster, *CHECKS)
        members = cluster.members.values()
        eventually(lambda: any('"number-of-peers-checked":2' in each.log_text() for each in members), 120)
        assert len(hashes(cluster)) == 1 and hashes(cluster) != before
        assert not cluster.ask("Maintenance/Alarm", rpc.AlarmRequest()).alarms
