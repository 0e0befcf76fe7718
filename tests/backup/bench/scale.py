"""Measure the commands that read a large archive: ``make backup-bench BACKUP="--only scale"``.

The generated archive has 5,000,000 revisions (--revisions) at 50 writes per second, which is about 28 hours. The writes
go to 20,000 random keys with 2 kB JSON values, and 1% of them are deletions. The last snapshot is 500,000 revisions
old, which is the worst case.

The benchmark times history, the web UI and restore, including the start of each process, with the files in the page
cache. It also compares the size of the restored file with that of etcd's defragmented database.
"""

from __future__ import annotations

import json
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from pyetcd.backup.archive import Archive
from pyetcd.backup.storage.directory import DirectoryStorage

from pyetcd.launch.etcd_process import PYETCD
from pyetcd.pb import rpc_pb2 as rpc
from tests.backup.bench.generated_archive import generate_archive, key_name
from tests.backup.restored_data import restored_etcd
from tests.migrate.workload import Client, until

MEASURE = """
import resource, subprocess, sys, time
started = time.monotonic()
with subprocess.Popen(sys.argv[1:], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
    changes = sum(b" revision " in line for line in process.stdout)
assert process.returncode == 0
peak = resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss // 1024
print(f"{changes} changes in {time.monotonic() - started:.1f} s, {peak} MiB", end="")
"""
"""Runs a command from a small process, because a child inherits the peak memory usage of its parent."""
MAINTENANCE = "/etcdserverpb.Maintenance/"


def scale(folder: Path, revisions: int) -> Iterator[str]:
    directory, started = folder / "archive", time.monotonic()
    generate_archive(directory, revisions)
    archive = Archive(DirectoryStorage(directory))
    size = f"{sum(archive.sizes.values()) / 1e6:.0f} MB in {len(archive.sizes)} files"
    yield f"generated {revisions} revisions in {time.monotonic() - started:.0f} s, {size}"
    key, since = key_name(7).decode(), f"--since=@{archive.catalog.until // 1000 - 600}"
    yield f"history KEY: {_history(directory, key)}"
    yield f"history --prefix, 1% of the keys, 10 min: {_history(directory, '--prefix', key[:28], since)}"
    yield f"history --prefix, all keys, 10 min: {_history(directory, '--prefix', '/', since)}"
    yield f"history --deleted, 10 min: {_history(directory, '--deleted', since)}"
    yield f"web UI: {_browse_last_hour(directory)}"
    yield f"restore: {_restored_size(directory)}"


def _history(archive: Path, *arguments: str) -> str:
    command = [sys.executable, "-c", MEASURE, *PYETCD, "backup", "history", str(archive), *arguments]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def _browse_last_hour(archive: Path) -> str:
    started = time.monotonic()
    with subprocess.Popen([*PYETCD, "backup", "ui", str(archive)], stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            url = process.stdout.readline().split()[0]
            end = ui_request(url, "/timeline")["end"]
            for moment in (end, end - 3_600_000):
                assert ui_request(url, f"/keys?at={moment}")["entries"]
            return f"listed the keys at both ends of the last hour after {time.monotonic() - started:.1f} s"
        finally:
            process.terminate()


def ui_request(url: str, path: str) -> Any:
    parts = urlsplit(url)
    with closing(HTTPConnection(parts.netloc, timeout=600)) as connection:
        connection.request("GET", path, headers={"Authorization": f"Bearer {parts.fragment}"})
        return json.load(connection.getresponse())


def _restored_size(archive: Path) -> str:
    """Compare the restored file with the database of an etcd that has compacted and defragmented the same data."""
    snapshot, started = archive.with_name("restored.db"), time.monotonic()
    command = [*PYETCD, "backup", "restore", str(archive), "--at=latest", "--keep-revision", f"--output={snapshot}"]
    subprocess.run(command, check=True, capture_output=True)
    seconds = time.monotonic() - started
    with restored_etcd(snapshot, archive.with_name("etcd")) as etcd:
        assert until(lambda: "finished scheduled compaction" in etcd.log_text())
        client = Client(etcd.endpoint)
        client.call(MAINTENANCE + "Defragment", rpc.DefragmentRequest(), rpc.DefragmentResponse)
        defragmented = client.call(MAINTENANCE + "Status", rpc.StatusRequest(), rpc.StatusResponse).dbSize
    size = snapshot.stat().st_size
    return f"{size / 1e6:.0f} MB in {seconds:.0f} s, {size / defragmented:.2f} times etcd's defragmented database"
