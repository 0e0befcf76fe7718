"""Backup of a cluster that requires mutual TLS and authentication."""

from __future__ import annotations

import subprocess
from pathlib import Path

from pyetcd.launch.etcd_process import PYETCD
from tests.backup.archiver import BackupProcess
from tests.backup.restored_data import restore, values_in
from tests.migrate.source_clusters import SecuredSource


def test_backup_of_secured_cluster_works_only_with_credentials(tmp_path: Path) -> None:
    guarded = SecuredSource(tmp_path, "one")
    try:
        guarded.etcdctl("put", "k", "1")
        url, archive = f"https://{guarded.endpoint}", tmp_path / "archive"
        files = [flag for flag in guarded.flags() if not flag.startswith(("--user", "--password"))]
        argv = [*PYETCD, "backup", "run", f"--from={url}", str(archive), *files]
        refused = subprocess.run(argv, capture_output=True, text=True, timeout=120)
        assert refused.returncode == 1 and "pass --user with a user that has the root role" in refused.stderr
        assert not archive.exists()
        with BackupProcess(url, archive, guarded.flags()) as archiver:
            guarded.etcdctl("put", "k", "2")
            archiver.wait_for(3)
            assert archiver.stop() == 0
        assert values_in(restore(archive, "--revision=3")) == {b"k": b"2"}
        assert values_in(restore(archive, "--revision=2")) == {b"k": b"1"}
    finally:
        guarded.server.kill()
