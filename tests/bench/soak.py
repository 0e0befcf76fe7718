"""A soak test, which runs varied workloads on one server to detect resource leaks and data loss.

Each cycle runs every workload, compacts the history, and records the memory, open files and disk usage. After every few
cycles, the server is killed and restarted, and its revision is compared. The exit status is 1 if a restart lost
revisions, or if memory or open files still grow in the second half of the run.

usage: python -m tests.bench.soak [--seconds N] [--server COMMAND]
"""

from __future__ import annotations

import argparse
import os
import shlex
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from tests.bench import measure
from tests.bench.tools import benchmark, load
from tests.servers import Server, command_under_test
from tests.upstream_tools import ROOT, TOOLS_DIRECTORY

GROWTH_MAX = 1.25
"""The maximum ratio between the medians of the second and the first half. It allows caches to fill, but not a leak."""
LOADS = (
    ("--clients=50 --conns=10 put --total=5000 --key-space-size=2000 --val-size=512 --key-size=16", 5000),
    ("--clients=50 --conns=10 range /soak/ /soak0 --limit=100 --total=2000", 2000),
    ("--clients=20 --conns=5 txn-put --total=2000 --txn-ops=5 --key-space-size=2000 --val-size=99 --key-size=16", 2000),
    ("--clients=20 --conns=5 watch --streams=20 --watch-per-stream=10 --watched-key-total=100 --key-space-size=100 "
     "--sequential-keys --put-total=2000 --put-rate=1000000", 2000),
    ("--clients=20 --conns=5 lease-keepalive --total=2000", 2000),
)  # fmt: skip


@dataclass
class ResourceUsage:
    """The server's resource usage after a cycle."""

    rss: int
    files: int
    disk: int


def revision(server: Server) -> int:
    command = [str(TOOLS_DIRECTORY / "etcdctl"), f"--endpoints={server.endpoint}", "get", "x", "-w", "fields"]
    output = subprocess.run(command, capture_output=True, text=True, check=True, timeout=60).stdout
    return int(output.split('"Revision" : ')[1].split("\n")[0])


def compact(server: Server, at: int) -> None:
    command = [str(TOOLS_DIRECTORY / "etcdctl"), f"--endpoints={server.endpoint}", "compaction", str(at)]
    subprocess.run(command, capture_output=True, check=True, timeout=120)


def cycle(server: Server) -> ResourceUsage:
    load(server.endpoint, "fill --clients=5 --conns=1 --total=2000 --prefix=/soak/")
    load(server.endpoint, "txn --clients=20 --conns=5 --total=5000 --keys=1000 --prefix=/soak/txn/")
    for arguments, operations in LOADS:
        benchmark(server.endpoint, arguments, operations, latency=False)
    compact(server, revision(server) - 100)
    measure.settle(server.pid)
    files = len(os.listdir(f"/proc/{server.pid}/fd"))
    disk = sum(path.stat().st_size for path in server.data_dir.rglob("*") if path.is_file())
    return ResourceUsage(measure.rss_bytes(server.pid), files, disk)


def lost_by_a_kill(server: Server) -> int:
    """Kill and restart the server, and return the number of lost revisions.

    All were acknowledged, so this must be 0.
    """
    before = revision(server)
    server.kill()
    server.start()
    return before - revision(server)


def grew(samples: list[ResourceUsage], field: str) -> bool:
    half = len(samples) // 2
    first, second = (sorted(getattr(sample, field) for sample in part) for part in (samples[1:half], samples[half:]))
    return bool(first) and second[len(second) // 2] > GROWTH_MAX * first[len(first) // 2]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=300)
    parser.add_argument("--server", default=shlex.join(command_under_test()))
    parser.add_argument("--kill", type=int, default=5, help="Kill and restart the server after this many cycles.")
    options = parser.parse_args()
    end = time.monotonic() + options.seconds
    samples: list[ResourceUsage] = []
    problems: list[str] = []
    (ROOT / "build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=ROOT / "build") as scratch:
        server = Server(tuple(shlex.split(options.server)), Path(scratch))
        server.start()
        try:
            while time.monotonic() < end:
                samples.append(sample := cycle(server))
                sizes = f"RSS {sample.rss >> 20} MiB, {sample.files} files, {sample.disk >> 20} MiB on disk"
                print(f"cycle {len(samples)}: {sizes}", flush=True)
                if len(samples) % options.kill == 0 and (lost := lost_by_a_kill(server)):
                    problems.append(f"cycle {len(samples)}: kill -9 lost {lost} revisions")
        finally:
            server.stop()
    problems += [
        f"possible leak: {field} kept growing in the second half of the run"
        for field in ("rss", "files")
        if grew(samples, field)
    ]
    print("\n".join(problems) if problems else f"{len(samples)} cycles completed without data loss or leaks")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
