"""Measure the resource usage of backing up upstream etcd, and the delay until a write is restorable."""

from __future__ import annotations

import os
import re
import subprocess
import time
from bisect import bisect_left
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from subprocess import DEVNULL
from typing import NamedTuple

from pyetcd.backup.gaps import find_gaps

from pyetcd.launch.etcd_process import EtcdProcess
from tests.backup.archiver import KEY, BackupProcess
from tests.backup.storage.object_store import ObjectStore
from tests.bench.measure import cpu_seconds
from tests.migrate.workload import Client
from tests.servers import UPSTREAM_ETCD
from tests.upstream_tools import require_tool

POLL_SECONDS = 0.05
ROUNDS = 4


class Reached(NamedTuple):
    revision: int
    at: float


class Puts(NamedTuple):
    """A load of ``writes`` new keys with 256-byte values at ``rate`` per second, sent by etcd's benchmark tool."""

    writes: int
    rate: int

    def send(self, endpoint: str) -> list[Reached]:
        """Send the writes. Return each revision with the last time at which the source was known not to have it."""
        client, done = Client(endpoint), list[Reached]()
        asked, first = time.time(), client.revision() + 1
        with subprocess.Popen(self._command(endpoint), stdout=DEVNULL, stderr=DEVNULL) as load:
            while len(done) < self.writes:
                time.sleep(POLL_SECONDS)
                has_ended, before, asked = load.poll() is not None, asked, time.time()
                done += [Reached(each, before) for each in range(first + len(done), client.revision() + 1)]
                assert not has_ended or len(done) == self.writes, (
                    "the benchmark tool exited before all writes succeeded"
                )
        return done

    def _command(self, endpoint: str) -> list[str]:
        keys = ["--sequential-keys", f"--key-space-size={self.writes}", "--val-size=256"]
        pace = ["--clients=200", f"--total={self.writes}", f"--rate={self.rate}"]
        return [str(require_tool("benchmark")), f"--endpoints={endpoint}", "put", *keys, *pace]


def _rate(done: list[Reached]) -> str:
    return f"{len(done) / (done[-1].at - done[0].at):.0f} writes/s"


def peak_memory(pid: int) -> str:
    kibibytes = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]
    return f"{int(kibibytes) >> 10} MiB"


def _recordings(folder: Path) -> Iterator[tuple[str, EtcdProcess, BackupProcess]]:
    with EtcdProcess(UPSTREAM_ETCD) as source, BackupProcess(source.url, folder / "plain") as archiver:
        yield "directory", source, archiver
    with (
        ObjectStore() as store,
        store.in_environment(),
        EtcdProcess(UPSTREAM_ETCD) as source,
        BackupProcess(source.url, folder / "distant", place=store.new_url(), key=KEY) as archiver,
    ):
        yield "encrypted bucket", source, archiver


def steady(folder: Path, puts: Puts) -> Iterator[str]:
    for kind, source, archiver in _recordings(folder):
        before = cpu_seconds(archiver.pid)
        done, seen = _measure_archive_delay(puts, source, archiver)
        cpu = (cpu_seconds(archiver.pid) - before) * 1e6 / puts.writes
        waited = sorted(seen[bisect_left(seen, (revision, 0.0))].at - at for revision, at in done)
        gaps, nearly_all = find_gaps(archiver.read().catalog), waited[len(waited) * 99 // 100]
        yield f"{kind}, {_rate(done)}: {cpu:.0f} ms of CPU for 1,000 writes, {len(gaps)} gaps"
        yield f"{kind}: {bisect_left(waited, 2) / len(waited):.1%} archived within 2 s, 99% within {nearly_all:.2f} s"
        yield (
            f"{kind}: killing the source and the backup process loses {_lost_seconds(puts, source, archiver):.2f} s "
            "of writes"
        )


def _measure_archive_delay(
    puts: Puts, source: EtcdProcess, archiver: BackupProcess
) -> tuple[list[Reached], list[Reached]]:
    """Return when revisions were written, and when they were seen in the archive."""
    with ThreadPoolExecutor() as beside:
        sending, seen = beside.submit(puts.send, source.endpoint), [Reached(0, 0)]
        while not sending.done() or seen[-1].revision < sending.result()[-1].revision:
            seen.append(Reached(archiver.last_revision(), time.time()))
            time.sleep(0.1)
    return sending.result(), seen


def _lost_seconds(puts: Puts, source: EtcdProcess, archiver: BackupProcess) -> float:
    done = puts._replace(writes=puts.writes // 7).send(source.endpoint)
    archiver.kill()
    source.kill()
    kept = archiver.last_revision()
    return done[-1].at - next((at for revision, at in done if revision > kept), done[-1].at)


def source_cpu(folder: Path, puts: Puts) -> Iterator[str]:
    """Compare the source's CPU usage with and without a backup.

    Two sources receive the same writes at the same time, so that other load on the machine affects both equally.
    """
    for number in range(ROUNDS):
        with (
            EtcdProcess(UPSTREAM_ETCD) as one,
            EtcdProcess(UPSTREAM_ETCD) as other,
            BackupProcess(one.url, folder / str(number)),
            ThreadPoolExecutor() as together,
        ):
            (beside, rate), (alone, _) = together.map(_cpu_for, (one, other), (puts, puts))
        yield (
            f"{rate}: {beside:.0f} ms of source CPU for 1,000 writes with a backup, {alone:.0f} ms without (ratio "
            f"{beside / alone:.2f})"
        )


def _cpu_for(source: EtcdProcess, puts: Puts) -> tuple[float, str]:
    before = cpu_seconds(source.pid)
    done = puts.send(source.endpoint)
    return (cpu_seconds(source.pid) - before) * 1e6 / puts.writes, _rate(done)


def burst(folder: Path) -> Iterator[str]:
    for kind, source, archiver in _recordings(folder):
        put = Client(source.endpoint).put
        with ThreadPoolExecutor(16) as together:
            sent = [together.submit(put, b"%d" % number, os.urandom(100_000)) for number in range(1000)]
        archiver.wait_for(max(each.result() for each in sent))
        yield f"{kind}: peak memory {peak_memory(archiver.pid)} for 1,000 random values of 100 kB"
