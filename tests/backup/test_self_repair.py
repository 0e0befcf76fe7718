"""A running backup process notices changes to its archive, its source and its clock, and recovers from them."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.datadir.state_at_revision import describe_snapshot
from tests.backup.archiver import BackupProcess, backup, contents
from tests.backup.restored_data import restore, values_in
from tests.migrate.workload import Client, until
from tests.shifted_clock import ShiftedClock
from tests.upstream_tools import require_tool

pytestmark = pytest.mark.all


@pytest.fixture
def source(tmp_path: Path) -> Iterator[EtcdProcess]:
    with EtcdProcess(str(require_tool("etcd")), tmp_path / "source") as etcd:
        yield etcd


@pytest.fixture
def archiver(source: EtcdProcess, tmp_path: Path) -> Iterator[BackupProcess]:
    with BackupProcess(source.url, tmp_path / "archive") as started:
        started.wait_for(Client(source.endpoint).put(b"k", b"first"))
        yield started


def etcdctl(source: EtcdProcess, *arguments: str) -> None:
    command = [require_tool("etcdctl"), f"--endpoints={source.endpoint}", *arguments]
    subprocess.run(command, check=True, capture_output=True)


def gap_kinds(archiver: BackupProcess) -> list[str]:
    return [gap["kind"] for gap in contents(archiver.archive)["gaps"] if gap["kind"] != "late"]


def test_backup_adds_no_raft_entries_to_an_idle_source_cluster(source: EtcdProcess, archiver: BackupProcess) -> None:
    def raft_index() -> int:
        path = "/etcdserverpb.Maintenance/Status"
        return int(Client(source.endpoint).call(path, rpc.StatusRequest(), rpc.StatusResponse).raftIndex)

    before = raft_index()
    archiver.restart()
    archiver.wait_until(time.time() + 2)
    assert raft_index() == before and len(contents(archiver.archive)["snapshots"]) == 1


@pytest.mark.parametrize("pattern", ["base_*", "changes_*"])
@pytest.mark.parametrize("is_deleted", [True, False])
def test_backup_takes_a_new_snapshot_when_an_archive_file_is_corrupt_or_deleted(
    source: EtcdProcess, archiver: BackupProcess, pattern: str, is_deleted: bool
) -> None:
    (first,) = archiver.archive.glob("base_*")
    damaged = max(archiver.archive.glob(pattern))
    damaged.unlink() if is_deleted else damaged.write_bytes(b"corrupt")
    assert until(lambda: set(archiver.archive.glob("base_*")) - {first})
    archiver.wait_for(Client(source.endpoint).put(b"new", b"1"))
    assert values_in(restore(archiver.archive, "--at=latest")) == {b"k": b"first", b"new": b"1"}


def test_metric_for_the_latest_restorable_time_is_zero_if_the_archive_cannot_be_opened(archiver: BackupProcess) -> None:
    assert until(lambda: archiver.metric("safe_until_timestamp_seconds"))
    (archiver.archive / "archive.json").unlink()
    assert until(lambda: not archiver.metric("safe_until_timestamp_seconds") and archiver.metric("standstills"))


def test_restarted_backup_repairs_the_archive_if_the_newest_change_file_is_corrupt(
    archiver: BackupProcess,
) -> None:
    archiver.stop()
    max(archiver.archive.glob("changes_*")).write_bytes(b"")
    archiver.start()
    archiver.wait_until(time.time())
    archiver.stop()
    assert backup("check", *archiver.words).returncode == 0
    assert values_in(restore(archiver.archive, "--at=latest")) == {b"k": b"first"}


def test_backup_detects_that_the_source_cluster_was_restored_with_a_bumped_revision(
    source: EtcdProcess, archiver: BackupProcess, tmp_path: Path
) -> None:
    etcdctl(source, "snapshot", "save", str(tmp_path / "older.db"))
    source.stop()
    source.data_dir.rename(tmp_path / "lost")
    flags = [each for each in source.advertised.flags() if "client" not in each]
    flags += [f"--data-dir={source.data_dir}", "--bump-revision=1000000", "--mark-compacted"]
    command = [require_tool("etcdutl"), "snapshot", "restore", tmp_path / "older.db", *flags]
    subprocess.run(command, check=True, capture_output=True)
    source.start()
    archiver.wait_for(Client(source.endpoint).put(b"k", b"second"))
    archiver.wait_until(time.time())
    assert gap_kinds(archiver) == ["source_restored"]
    assert backup("check", *archiver.words).returncode == 0


def test_restored_snapshot_has_storage_version_3_6_after_the_source_is_downgraded_to_3_6(
    source: EtcdProcess, archiver: BackupProcess
) -> None:
    etcdctl(source, "downgrade", "enable", "3.6")
    assert until(lambda: len(contents(archiver.archive)["snapshots"]) == 2)
    assert describe_snapshot(restore(archiver.archive, "--at=latest")).storage_version == "3.6.0"


def test_backup_resumes_with_accurate_timestamps_after_a_fast_clock_is_corrected(
    source: EtcdProcess, tmp_path: Path
) -> None:
    clock, archiver = ShiftedClock(tmp_path / "clock"), BackupProcess(source.url, tmp_path / "archive")
    archiver.environment |= clock.environment
    clock.shift(86400)
    with archiver:
        assert archiver.read().catalog.until > time.time() * 1000 + 3_600_000
        clock.shift(0)
        assert until(lambda: archiver.read().catalog.until <= time.time() * 1000)
        archiver.wait_for(Client(source.endpoint).put(b"k", b"right"))
        moment = time.time()
        archiver.wait_until(moment)
        assert gap_kinds(archiver) == ["clock_changed"]
    assert values_in(restore(archiver.archive, f"--at=@{moment:.3f}")) == {b"k": b"right"}
