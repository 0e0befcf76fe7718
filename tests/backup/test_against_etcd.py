"""An archive of upstream etcd restores the exact past state, even if the backup process is killed under load."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import pytest
from pyetcd.backup.archive import Archive
from pyetcd.backup.restore_point import open_restore_point
from pyetcd.backup.storage.directory import DirectoryStorage

from pyetcd.cli.backup.check.archive import restored_hash
from pyetcd.cli.backup.restore_point import to_server_state
from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.server.datadir.state_at_revision import save_past_state
from tests.backup.archiver import BackupProcess, backup, contents
from tests.backup.load import Hash, Load
from tests.backup.programs import source_program
from tests.backup.restored_data import restored_etcd
from tests.migrate.workload import Client, until
from tests.upstream_tools import require_tool

OTHERS = [
    *(pytest.param(name, marks=pytest.mark.all) for name in ("etcd-3.4", "pyetcd")),
    *(pytest.param(name, marks=pytest.mark.release) for name in ("etcd-3.5", "etcd-3.6")),
]


def upstream_etcd_hash(archive: Archive, noted: Hash, folder: Path) -> int:
    """Return the hash that upstream etcd computes from the restored snapshot file."""
    snapshot = folder / f"{noted.revision}-{noted.compacted}.db"
    with open_restore_point(archive, archive.catalog.plan_restore(noted.revision)) as found:
        save_past_state(to_server_state(dataclasses.replace(found, compacted=noted.compacted)), snapshot)
    with restored_etcd(snapshot, snapshot.with_suffix("")) as etcd:
        answer = Client(etcd.endpoint).hash_kv(noted.revision)
        etcd.kill()
        assert "failed to attach" not in etcd.log_text()  # a key whose lease is missing would never expire
        return int(answer.hash)


def lost_revisions(archive: Path) -> list[tuple[int, int]]:
    """Return the first and last revision of each range of lost revisions."""
    gaps = contents(archive)["gaps"]  # a slow restart can also cause gaps that lose no revisions
    return [(gap["first_revision"], gap["last_revision"]) for gap in gaps if "first_revision" in gap]


@pytest.mark.parametrize("program", ["etcd", *OTHERS])
def test_restored_data_matches_the_cluster_even_if_the_backup_process_was_killed_and_restarted(
    program: str, tmp_path: Path
) -> None:
    archive = tmp_path / "archive"
    quick = ["--unsafe-no-fsync"]
    with (
        EtcdProcess(str(source_program(program)), flags=quick) as source,
        BackupProcess(source.url, archive) as archiver,
    ):
        load = Load(source.endpoint, seed=7, may_go=archiver.last_revision)
        load.start()
        for _ in range(2):
            load.write_more(100)
            archiver.kill()
            archiver.start()
            archiver.wait_for(Client(source.endpoint).revision())
        load.stop()
        archiver.wait_for(Client(source.endpoint).revision())
        assert archiver.stop() == 0
    known = Archive(DirectoryStorage(archive))
    assert not lost_revisions(archive)
    comparable = sorted({each for each in load.hashes if each.compacted >= known.catalog.bases[0].compacted})
    noted = comparable[:: max(1, len(comparable) // 8)]
    assert len(noted) >= 8
    assert [restored_hash(known, each.answer) for each in noted] == [each.hash for each in noted]
    assert upstream_etcd_hash(known, noted[-1], tmp_path) == noted[-1].hash
    checked = backup("check", str(archive))
    assert checked.returncode == 0 and "restored revisions match the hashes" in checked.stdout


@pytest.mark.all
def test_gap_is_reported_if_the_source_compacts_revisions_that_were_not_backed_up(tmp_path: Path) -> None:
    archive = tmp_path / "archive"
    with EtcdProcess(str(require_tool("etcd"))) as source, BackupProcess(source.url, archive) as archiver:
        client = Client(source.endpoint)
        before = client.put(b"k", b"before")
        archiver.wait_for(before)
        archiver.kill()
        for number in range(10):
            client.put(b"k", b"%d" % number)
        client.compact(client.revision())
        archiver.start()
        after = client.put(b"k", b"after")
        archiver.wait_for(after)
        # The new snapshot can contain the put, so the archive may have the revision before a change file is written.
        assert until(lambda: archiver.metric("gaps") >= 1 and archiver.metric("written_bytes_total") > 0)
        archiver.stop()
        assert f"revisions {before + 1} to {after - 2} are lost" in archiver.log_text()
    assert lost_revisions(archive) == [(before + 1, after - 2)]
    lost = backup("restore", str(archive), f"--revision={before + 3}", f"--output={tmp_path}/lost.db")
    assert lost.returncode == 1 and "is not in the archive" in lost.stderr and not (tmp_path / "lost.db").exists()
    for revision in (before, after - 1, after):
        found = backup("restore", str(archive), f"--revision={revision}", f"--output={tmp_path}/{revision}.db")
        assert found.returncode == 0, found.stderr
