"""Measure how a rolling replacement affects writers, compared with ordinary membership changes in etcd.

usage: python -m tests.migrate.methods.replace.bench [--keys 300000] [--runs 3]

The cluster has three etcd members with ``--keys`` keys. Twelve writers send about 500 writes per second in total, and
one client watches all keys. As a baseline, etcd transfers leadership, adds a member and removes a member. Then pyetcd
replaces all members, and the replacement is rolled back. A lost write, a missing or duplicate event, or a hash mismatch
fails the run.
"""

from __future__ import annotations

import argparse
import statistics
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from tests.bench import table
from tests.bench.clusters import ROWS
from tests.bench.measure import Meter
from tests.bench.tools import benchmark
from tests.clusters.cluster import Cluster
from tests.migrate.bench import fill
from tests.migrate.methods.replace.harness import Load, ReplaceCommand
from tests.migrate.workload import Client
from tests.servers import UPSTREAM_ETCD
from tests.upstream_tools import ROOT

WRITERS, PAUSE = 12, 0.02
PUTS = 20_000


class Cost(NamedTuple):
    """The effect of one scenario on the writers."""

    way: str
    seconds: float
    writes: int
    longest_gap: float
    refused: int


def measure(way: str, known: list[str], work: Callable[[], object], later: Callable[[], list[str]]) -> Cost:
    """Run ``work`` under load.

    Writers use the ``known`` endpoints, and the ``later`` endpoints must agree at the end.
    """
    with Load(known, writers=WRITERS, pause=PAUSE) as load:
        time.sleep(2)
        begun = time.monotonic()
        work()
        took = time.monotonic() - begun
        time.sleep(2)
        load.settle(later())
    cost = Cost(way, took, load.acknowledged, load.longest_pause, load.refused)
    print("  " + " ".join(map(str, cost)), flush=True)
    return cost


def change_etcd_membership(cluster: Cluster) -> None:
    """Run the baseline: transfer leadership, add member d and remove member c."""
    cluster.move_leader("b" if cluster.leader() == "a" else "a")
    cluster.add("d", "o", learner=True)
    cluster.promote("d")
    if cluster.leader() == "c":
        cluster.move_leader("a")
    cluster.remove("c")
    cluster.members.pop("c").kill()


def replace_and_roll_back(keys: int, folder: Path) -> list[Cost]:
    with Cluster("ooo", folder, election_ms=1000) as cluster:
        fill(Client(cluster.members["a"].endpoint), keys)

        def endpoints() -> list[str]:
            return [member.endpoint for member in cluster.members.values()]

        costs = [measure("etcd membership change", endpoints(), lambda: change_etcd_membership(cluster), endpoints)]
        with ReplaceCommand(cluster, folder) as replacing:
            old = replacing.old
            there = measure("replace with pyetcd", old, lambda: replacing.run("start", *replacing.flags), lambda: old)
            program = f"--program={UPSTREAM_ETCD[0]}"
            back = measure("roll back to etcd", old, lambda: replacing.run("rollback", program), lambda: old)
            return [*costs, there, back]


def leader_cpu(followers: str, folder: Path) -> float:
    """Return an etcd leader's CPU time per put, in microseconds, with followers of these kinds."""
    with Cluster("o" + followers, folder, cpu=0, election_ms=1000) as cluster:
        if cluster.leader() != "a":
            cluster.move_leader("a")
        leader = cluster.members["a"]
        meter = Meter(leader.pid)
        benchmark(leader.endpoint, ROWS["put-100"].arguments.format(total=PUTS), PUTS)
        return meter.stop() / PUTS * 1e6


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=300_000)
    parser.add_argument("--runs", type=int, default=3, help="Number of leader CPU measurements (default: 3).")
    args = parser.parse_args()
    taken: dict[str, list[float]] = {"oo": [], "pp": []}
    for _ in range(args.runs):
        for followers, found in taken.items():
            with tempfile.TemporaryDirectory(dir=ROOT / "build") as folder:
                found.append(leader_cpu(followers, Path(folder)))
    with tempfile.TemporaryDirectory(dir=ROOT / "build") as folder:
        costs = replace_and_roll_back(args.keys, Path(folder))
    rows = [
        (cost.way, f"{cost.seconds:.0f}", f"{cost.writes:,}", f"{cost.longest_gap * 1000:.0f}", str(cost.refused))
        for cost in costs
    ]
    print(table.grid(("scenario", "seconds", "writes", "longest gap, ms", "refused"), rows))
    official, ours = (statistics.median(found) for found in taken.values())
    print(
        f"CPU time of an etcd leader per put: {official:.0f} µs with etcd followers, {ours:.0f} µs with pyetcd "
        "followers"
    )
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
