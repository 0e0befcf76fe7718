"""Verify the hashes of restored revisions, and measure how long a large restore takes."""

from __future__ import annotations

import os
import random
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from pyetcd.backup.file_names import BaseSnapshot
from pyetcd.backup.recording.buffer import ChangeBuffer
from pyetcd.backup.recording.change_file_writer import ChangeFileWriter
from pyetcd.backup.storage.archive_metadata import lock_archive
from pyetcd.backup.storage.directory import DirectoryStorage
from pyetcd.backup.time_to_revision import RevisionTimestamp

from pyetcd.cli.backup.check.archive import restored_hash
from pyetcd.cli.backup.serve_subprocess import BackupServeProcess
from pyetcd.launch.etcd_process import PYETCD, EtcdProcess
from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.pb.kv_pb2 import Event, KeyValue
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.state.mvcc.revision import main_key
from pyetcd.storage.bbolt.snapshot_file import write_snapshot
from tests.backup.archiver import BackupProcess
from tests.backup.bench.recording import peak_memory
from tests.backup.load import Load
from tests.backup.recorded import CLUSTER, NOON
from tests.bench.measure import cpu_seconds
from tests.migrate.workload import Client
from tests.servers import UPSTREAM_ETCD

MOMENTS, KEYS, PER_SECOND = 100, 1_000_000, 1000


def hashes(folder: Path) -> Iterator[str]:
    with EtcdProcess(UPSTREAM_ETCD) as source, BackupProcess(source.url, folder / "archive") as archiver:
        load = Load(source.endpoint, 1, archiver.last_revision)
        load.start()
        load.write_more(15 * MOMENTS)
        load.stop()
        archiver.wait_for(load.client.revision())
    chosen = random.sample(sorted(set(load.hashes)), MOMENTS)
    yield f"{sum(restored_hash(archiver.read(), each.answer) == each.hash for each in chosen)} of {MOMENTS} match"


def million(folder: Path) -> Iterator[str]:
    _write_archive(DirectoryStorage(folder / "archive"))
    argv = [str(folder / "archive"), f"--revision={2 * KEYS + 1}"]
    yield _time_restore([*argv, f"--output={folder}/restored.db"])
    yield _time_serve(argv)


def _time_restore(argv: list[str]) -> str:
    started, cpu = time.monotonic(), cpu_seconds(os.getpid())
    subprocess.run([*PYETCD, "backup", "restore", "--keep-revision", *argv], check=True, capture_output=True)
    return f"restored in {time.monotonic() - started:.0f} s, {cpu_seconds(os.getpid()) - cpu:.0f} s of CPU"


def _time_serve(argv: list[str]) -> str:
    started = time.monotonic()
    with BackupServeProcess(argv) as served:
        assert Client(served.url).revision() == 2 * KEYS + 1
        cost = f"{cpu_seconds(served.pid):.0f} s of CPU, {peak_memory(served.pid)}"
        return f"served the first response after {time.monotonic() - started:.0f} s, {cost}"


def _write_archive(storage: DirectoryStorage) -> None:
    """Write an archive with a base snapshot of all keys, followed by one update of each key."""
    with lock_archive(storage, CLUSTER):
        write_snapshot(storage.path / BaseSnapshot(1, KEYS + 1, 0, 0, NOON).name, _rows)
        draft, writer = ChangeBuffer(1, KEYS + 1, RevisionTimestamp(NOON, KEYS + 1)), ChangeFileWriter(storage, print)
        for end in range(PER_SECOND, KEYS + 1, PER_SECOND):
            events = [Event(kv=_key(number, 2)) for number in range(end - PER_SECOND, end)]
            draft.add(NOON + end, KEYS + end + 1, rpc.WatchResponse(events=events).SerializeToString())
            draft.record_mark(RevisionTimestamp(NOON + end, draft.last))
            writer.write(draft)


def _rows(bucket: str) -> Iterator[tuple[bytes, bytes]]:
    for number in range(KEYS if bucket == Bucket.KEY else 0):
        yield main_key(number + 2), _key(number, 1).SerializeToString()


def _key(number: int, version: int) -> KeyValue:
    key, value = b"/registry/pods/%08d" % (number * 7919 % KEYS), b"%010d" % number * 20
    return KeyValue(
        key=key,
        value=value,
        version=version,
        create_revision=number + 2,
        mod_revision=number + 2 + (version - 1) * KEYS,
    )
