"""Continuous backup of upstream etcd through restarts, restores and other changes to the source."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.lease.lease import from_record
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage.bbolt.reader import BboltReader
from tests.backup.archiver import BackupProcess, contents
from tests.backup.restored_data import restore, values_in
from tests.logs import wait_for_log
from tests.migrate.cluster_contents import write_sample_data
from tests.migrate.proxy import Proxy
from tests.migrate.workload import Client, until
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all

AUTH = "/etcdserverpb.Auth/"


@pytest.fixture
def source(tmp_path: Path) -> Iterator[EtcdProcess]:
    with EtcdProcess(str(require_tool("etcd")), tmp_path / "source") as etcd:
        yield etcd


def test_backup_continues_without_gap_after_source_restart(source: EtcdProcess, tmp_path: Path) -> None:
    with BackupProcess(source.url, tmp_path / "archive") as archiver:
        client = Client(source.endpoint)
        archiver.wait_for(client.put(b"k", b"before"))
        source.restart()
        last = Client(source.endpoint).put(b"k", b"after")
        archiver.wait_for(last)
        assert not [gap for gap in contents(archiver.archive)["gaps"] if "first_revision" in gap]
    assert values_in(restore(tmp_path / "archive", f"--revision={last}")) == {b"k": b"after"}


def test_lease_that_is_attached_to_a_key_is_restored_with_its_ttl(source: EtcdProcess, tmp_path: Path) -> None:
    with BackupProcess(source.url, tmp_path / "archive") as archiver:
        client = Client(source.endpoint)
        lease = client.grant(777)
        archiver.wait_for(client.put(b"k", b"v", lease=lease))
        archiver.wait_until(time.time() + 1)  # leases are polled shortly after the put
        last = client.revision()
    with BboltReader(str(restore(tmp_path / "archive", f"--revision={last}"))) as reader:
        assert {(each.id, each.ttl) for each in (from_record(row, 0) for _, row in reader.rows(Bucket.LEASE))} == {
            (lease, 777)
        }


def test_users_added_during_backup_are_restored(source: EtcdProcess, tmp_path: Path) -> None:
    with BackupProcess(source.url, tmp_path / "archive") as archiver:
        client = Client(source.endpoint)
        client.put(b"k", b"v")
        client.call(AUTH + "UserAdd", rpc.AuthUserAddRequest(name="ann", password="secret"), rpc.AuthUserAddResponse)
        while len(contents(archiver.archive)["snapshots"]) < 2:
            time.sleep(0.2)
        archiver.wait_until(time.time())
    with BboltReader(str(restore(tmp_path / "archive", "--at=latest"))) as reader:
        assert [key for key, _ in reader.rows(Bucket.AUTH_USERS)] == [b"ann"]


def test_backup_keeps_both_histories_when_the_source_is_restored_from_an_older_snapshot(
    source: EtcdProcess, tmp_path: Path
) -> None:
    client = Client(source.endpoint)
    client.put(b"k", b"old")
    older = tmp_path / "older.db"
    subprocess.run(
        [require_tool("etcdctl"), f"--endpoints={source.endpoint}", "snapshot", "save", str(older)], check=True
    )
    with BackupProcess(source.url, tmp_path / "archive") as archiver:
        for number in range(5):
            last = client.put(b"k", b"first %d" % number)
        archiver.wait_for(last)
        archiver.wait_until(time.time())
        between = contents(archiver.archive)["safe_until"]
        source.stop()
        source.data_dir.rename(tmp_path / "lost")
        argv = ["snapshot", "restore", str(older), f"--data-dir={source.data_dir}"]
        flags = [each for each in source.advertised.flags() if "client" not in each]
        subprocess.run([require_tool("etcdutl"), *argv, *flags], check=True, capture_output=True)
        source.start()
        second = Client(source.endpoint).put(b"k", b"second")
        assert second < last
        while len(contents(archiver.archive)["restorable"]) < 2:
            time.sleep(0.2)
        archiver.wait_until(time.time())
        wait_for_log(archiver, "restored from an older backup")
    assert values_in(restore(tmp_path / "archive", "--at=latest")) == {b"k": b"second"}
    assert values_in(restore(tmp_path / "archive", f"--at={between}")) == {b"k": b"first 4"}


def test_backup_rejects_another_cluster_that_takes_over_the_address_of_the_source(
    source: EtcdProcess, tmp_path: Path
) -> None:
    with (
        EtcdProcess(str(require_tool("etcd"))) as other,
        closing(Proxy(source.endpoint)) as proxy,
        BackupProcess(proxy.endpoint, tmp_path / "archive") as archiver,
    ):
        write_sample_data(Client(other.endpoint), "other", keys=3)  # different users would trigger a new snapshot
        proxy.lead(other.endpoint)
        assert until(lambda: "responded, but the archive belongs to cluster" in archiver.log_text())
        assert "with a new archive" in archiver.log_text()
        assert len(archiver.read().catalog.bases) == 1
