"""Measure the memory of a follower that repeatedly catches up from a snapshot, for docs/guides/sizing.md.

usage: python -m tests.bench.snapshot_memory [--keys N] [--value-bytes N] [--snapshots N]
"""

from __future__ import annotations

import argparse
import os
import re
import signal
import tempfile
import time
from pathlib import Path

from tests.bench.tools import load
from tests.clusters.cluster import ETCD_ELECTION_MS, Cluster, eventually
from tests.servers import Server

FLAGS = ("--unsafe-no-fsync", "--snapshot-catchup-entries=100", "--snapshot-count=100")
INSTALLED = '"applied snapshot"'


def memory(member: Server, field: str = "VmRSS") -> int:
    return int(re.findall(rf"{field}:\s+(\d+)", Path(f"/proc/{member.pid}/status").read_text())[0]) >> 10


def force_snapshot(cluster: Cluster) -> None:
    """Pause the follower until the leader no longer has the entries that the follower lacks."""
    leader, follower = cluster.members.values()
    installed = follower.log_text().count(INSTALLED)
    os.kill(follower.pid, signal.SIGSTOP)
    leader.kill()  # Otherwise, the entries would wait in the socket buffers.
    leader.start()
    cluster.put_all("a", [("last", "value")] * 400)
    time.sleep(1)
    os.kill(follower.pid, signal.SIGCONT)
    eventually(lambda: follower.log_text().count(INSTALLED) > installed)


def measure(kind: str, options: argparse.Namespace) -> tuple[list[int], int]:
    """Return the memory before the first snapshot and after each snapshot, and the peak, in MiB."""
    with (
        tempfile.TemporaryDirectory() as folder,
        Cluster(kind, Path(folder), FLAGS, election_ms=ETCD_ELECTION_MS) as cluster,
    ):
        fill = f"fill --clients=20 --total={options.keys} --prefix=size/ --val-size={options.value_bytes}"
        load(cluster.members["a"].endpoint, fill)
        cluster.add("b", kind, learner=True)  # The leader can commit while a learner is paused.
        follower = cluster.members["b"]
        follower.restart()
        levels = [memory(follower)]
        for _ in range(options.snapshots):
            force_snapshot(cluster)
            time.sleep(3)
            levels.append(memory(follower))
        return levels, memory(follower, "VmHWM")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=10_000)
    parser.add_argument("--value-bytes", type=int, default=15_000)
    parser.add_argument("--snapshots", type=int, default=3)
    options = parser.parse_args()
    print("| Server | Before | After each snapshot | Last to first | Peak |\n| --- | ---: | ---: | ---: | ---: |")
    for name, kind in (("pyetcd", "p"), ("etcd", "o")):
        (first, *later), peak = measure(kind, options)
        after = ", ".join(map(str, later))
        print(f"| {name} | {first} MiB | {after} MiB | {later[-1] / first:.2f} | {peak} MiB |", flush=True)


if __name__ == "__main__":
    main()
