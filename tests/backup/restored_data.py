"""Read restored data from archives and snapshot files, to compare it with the expected state."""

from __future__ import annotations

import subprocess
from pathlib import Path

from pyetcd.backup.archive import Archive
from pyetcd.backup.restore_point import open_restore_point

from pyetcd.launch.etcd_process import EtcdProcess
from pyetcd.pb.kv_pb2 import KeyValue
from pyetcd.server.datadir.state_at_revision import PastState
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage.bbolt.reader import BboltReader
from tests.backup.archiver import backup
from tests.backup.recorded import State
from tests.upstream_tools import require_tool


def restored_keys(archive: Archive, revision: int, moment: int = 0) -> State:
    """Restore a revision from the archive, and return the keys that exist in it."""
    with open_restore_point(archive, archive.catalog.plan_restore(revision, timestamp=moment)) as found:
        state = PastState(found.base_path, found.changes, found.revision, found.compacted)
        living: State = {}
        for row, body in state.rows(Bucket.KEY):
            kv = KeyValue.FromString(body)
            living.pop(kv.key, None)
            if body and len(row) == 17:
                living[kv.key] = kv
        return living


def restore(archive: Path, moment: str, *flags: str) -> Path:
    """Run ``pyetcd backup restore`` with an ``--at`` or ``--revision`` option, and return the snapshot file."""
    target = archive.with_name(moment.strip("-") + ".db")
    done = backup("restore", str(archive), moment, *flags, f"--output={target}")
    assert done.returncode == 0, done.stderr
    return target


def restored_etcd(snapshot: Path, folder: Path) -> EtcdProcess:
    """Restore a snapshot with ``etcdutl``, and return an upstream etcd server for the result without starting it."""
    etcd = EtcdProcess(str(require_tool("etcd")), folder)
    argv = ["snapshot", "restore", str(snapshot), f"--data-dir={etcd.data_dir}"]
    flags = [each for each in etcd.advertised.flags() if "client" not in each]
    subprocess.run([require_tool("etcdutl"), *argv, *flags], check=True, capture_output=True)
    return etcd


def values_in(snapshot: Path) -> dict[bytes, bytes]:
    """Return the current value of each key in a snapshot file."""
    found = {}
    with BboltReader(str(snapshot)) as reader:
        for key, body in reader.rows(Bucket.KEY):
            kv = KeyValue.FromString(body)
            found.pop(kv.key, None)
            if body and len(key) == 17:
                found[kv.key] = kv.value
    return found
