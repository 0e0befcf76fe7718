"""Benchmark a three-node etcd cluster and a three-node pyetcd cluster with the same workloads, one at a time.

All members run on CPU 0 and the load generator runs on CPU 1, with one disk. Each run starts a new cluster and runs all
workloads. The servers alternate, and the result is the median of --runs runs. The CPU time per request is the total for
all three members. The mypyc build is also measured if `make compiled` has built the current source.

usage: python -m tests.bench.clusters [--runs N] [--quick] [--keys N] [--write FILE]
"""

from __future__ import annotations

import argparse
import json
import subprocess
import tempfile
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from tests.bench import table
from tests.bench.loads import HUNDRED, PUT
from tests.bench.measure import Meter, anonymous_bytes, machine
from tests.bench.tools import LOAD_CPU, benchmark, load
from tests.clusters.cluster import ETCD_ELECTION_MS, Cluster, eventually
from tests.doc_pages import rewrite
from tests.upstream_tools import ROOT, TOOLS_DIRECTORY
from tools import build_mypyc

KINDS = {"official": "ooo", "ours": "ppp", table.COMPILED: "ppp"}
SERVER_CPU = 0
Sample = dict[str, float | None]


class Row(NamedTuple):
    """One workload.

    ``arguments`` are for etcd's benchmark tool, and ``at`` returns the endpoints for the clients. ``cpu``, ``rate`` and
    ``p50`` are goals for the ratio of pyetcd to etcd.
    """

    work: str
    arguments: str
    at: Callable[[Cluster], str]
    total: int
    cpu: float | None = None
    rate: float | None = None
    p50: float | None = None


def everywhere(cluster: Cluster) -> str:
    return ",".join(member.endpoint for member in cluster.members.values())


def leader(cluster: Cluster) -> str:
    return cluster.members[cluster.leader()].endpoint


def follower(cluster: Cluster) -> str:
    leading = cluster.leader()
    return next(member.endpoint for name, member in cluster.members.items() if name != leading)


RANGE = f"{HUNDRED} range foo --total={{total}} --consistency="
ROWS = {
    "put-100": Row("Put, 256 B, 100 clients on 10 connections to all members", f"{HUNDRED} {PUT}", everywhere, 30000,
                   0.75, 1.2),
    "put-8": Row("Put, 256 B, 8 clients on 8 connections to all members", f"--clients=8 --conns=8 {PUT}", everywhere,
                 6000, 1.0),
    "put-1": Row("Put to the leader, 1 client", f"--clients=1 --conns=1 {PUT}", leader, 2000, 1.15, p50=1.1),
    "range-l": Row("Linearizable read of one key from a follower", f"{RANGE}l", follower, 40000, 0.6),
    "range-s": Row("Serializable read of one key from a follower", f"{RANGE}s", follower, 40000, 0.4),
}  # fmt: skip


def measure(cluster: Cluster, row: Row, total: int) -> Sample:
    members = [member.pid for member in cluster.members.values()]
    endpoint = row.at(cluster)
    meter = Meter(*members)
    found = benchmark(endpoint, row.arguments.format(total=total), total)
    span = meter.stop()
    return {
        "rate": found.rate,
        "p50": found.p50,
        "p99": found.p99,
        "cpu_us": span.server_cpu / found.ops * 1e6,
        "memory": sum(map(anonymous_bytes, members)),
        "others": span.others,
    }


# -- write outages during a leader change ------------------------------------------------------------------------------


def kill(cluster: Cluster, name: str) -> None:
    cluster.members[name].kill()


def terminate(cluster: Cluster, name: str) -> None:
    cluster.members[name].stop()


def move(cluster: Cluster, name: str) -> None:
    cluster.move_leader(next(other for other in cluster.members if other != name))


EVENTS = {"The leader gets SIGKILL": kill, "The leader gets SIGTERM": terminate, "`etcdctl move-leader`": move}


def measure_gap(cluster: Cluster, event: Callable[[Cluster, str], None], seconds: float) -> Sample:
    """Trigger ``event`` while ten clients write, and measure the longest time without a successful put."""
    leading = cluster.leader()
    command = [
        "taskset",
        "-c",
        str(LOAD_CPU),
        str(TOOLS_DIRECTORY / "load"),
        "gap",
        f"--endpoint={everywhere(cluster)}",
    ]
    before = int(cluster.status(leading)["header"]["revision"])
    with subprocess.Popen([*command, "--clients=10", f"--seconds={seconds}"], stdout=subprocess.PIPE) as writing:
        eventually(lambda: int(cluster.status(leading)["header"]["revision"]) > before + 100)
        time.sleep(1)  # lets all clients start writing
        event(cluster, leading)
        result = json.loads(writing.communicate()[0])
    if cluster.members[leading].process is None:
        cluster.members[leading].start()
    cluster.leader()
    return {"gap": result["gap_ms"], "refused": result["refused"]}


# -- catch-up of a new learner -----------------------------------------------------------------------------------------

LEARNER = "A learner joins"


def measure_learner(cluster: Cluster, kind: str, keys: int) -> Sample:
    """Measure how long a new learner needs to receive ``keys`` keys, and the leader's p99 latency in that time."""
    endpoint = leader(cluster)
    load(endpoint, f"fill --clients=10 --conns=4 --total={keys} --prefix=million/")
    command = [
        "taskset",
        "-c",
        str(LOAD_CPU),
        str(TOOLS_DIRECTORY / "load"),
        "pace",
        f"--endpoint={endpoint}",
        "--seconds=20",
    ]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as calling:
        started_at = time.monotonic()
        cluster.add("d", kind, learner=True)
        eventually(lambda: cluster.ask("d", "get", f"million/{keys - 1:08}", "--consistency=s"), 600)
        elapsed = time.monotonic() - started_at
        result = json.loads(calling.communicate()[0])
    return {"seconds": elapsed, "p99": result["p99_ms"]}


# -- the report --------------------------------------------------------------------------------------------------------

METHOD = """\
Each cell shows etcd / pyetcd (pure Python) / pyetcd (mypyc). Each ratio is the pure-Python build divided by etcd, and
the CPU ratio is followed by that of the mypyc build. The values are medians of {runs} runs.
All members run on CPU 0, and the load generator runs on CPU 1. CPU time and memory are totals for the three
members.
"""

Results = dict[str, dict[str, list[Sample]]]
"""The samples by workload or event, and then by server."""


def note(results: Results, name: str, side: str, sample: Mapping[str, float | None]) -> None:
    results.setdefault(name, {}).setdefault(side, []).append(dict(sample))
    print(f"  {name} {side}", " ".join(f"{key}={table.figure(value)}" for key, value in sample.items()), flush=True)


def new_cluster(side: str, folder: Path) -> Cluster:
    command = (str(build_mypyc.SERVER),) if side == table.COMPILED else ()
    return Cluster(KINDS[side], folder, cpu=SERVER_CPU, pyetcd=command, election_ms=ETCD_ELECTION_MS)


def run_learner(results: Results, side: str, folder: Path, keys: int) -> None:
    with new_cluster(side, folder) as cluster:
        note(results, LEARNER, side, measure_learner(cluster, KINDS[side][0], keys))


def run_once(results: Results, side: str, folder: Path, scale: int) -> None:
    with new_cluster(side, folder) as cluster:
        cluster.ask("a", "put", "foo", "v" * 256)
        for name, row in ROWS.items():
            note(results, name, side, measure(cluster, row, row.total // scale))
        for name, event in EVENTS.items():
            note(results, name, side, measure_gap(cluster, event, 6))


def report(results: Results, runs: int) -> str:
    rows: dict[str, Any] = {
        name: {
            "work": row.work, "unit": "call", "samples": results[name],
            "goals": {"cpu": row.cpu, "rate": row.rate, "p50": row.p50},
        }
        for name, row in ROWS.items()
    }  # fmt: skip
    return "\n".join((f"Machine: {machine()}.\n", METHOD.format(runs=runs), table.work_table(rows)))


def page_tables(results: Results, keys: int, runs: int) -> str:
    tables = {
        "CPU time per request (µs)": [table.Line(row.work, results[name], "cpu_us") for name, row in ROWS.items()],
        "Puts from 100 clients": [
            table.Line("Requests per second", results["put-100"], "rate"),
            table.Line("p99 latency (ms)", results["put-100"], "p99"),
            table.Line("Memory (MiB)", results["put-100"], "memory", 1 / table.MIB),
        ],
        "Longest write outage (ms)": [table.Line(name, results[name], "gap") for name in EVENTS],
        f"{LEARNER} a cluster with {keys:,} keys ({'one run' if runs == 1 else f'median of {runs} runs'})": [
            table.Line("Time to catch up (s)", results[LEARNER], "seconds"),
            table.Line("p99 latency of requests to the leader (ms)", results[LEARNER], "p99"),
        ],
    }
    return "\n".join(table.comparison(heading, lines) for heading, lines in tables.items())


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--keys", type=int, default=1_000_000, help="Number of keys in the learner test.")
    parser.add_argument("--quick", action="store_true", help="Do one short run, and do not update the docs.")
    parser.add_argument("--write", type=Path, default=ROOT / "docs" / "concepts/benchmarks.md")
    options = parser.parse_args()
    runs, scale = (1, 10) if options.quick else (options.runs, 1)
    sides = (*table.SIDES, table.COMPILED) if build_mypyc.is_current() else table.SIDES
    results: Results = {}
    for turn in range(runs):
        for side in sorted(sides, reverse=bool(turn % 2)):
            with tempfile.TemporaryDirectory(dir=ROOT / "build") as directory:
                run_once(results, side, Path(directory), scale)
            with tempfile.TemporaryDirectory(dir=ROOT / "build") as directory:
                run_learner(results, side, Path(directory), options.keys // scale)
    text = page_tables(results, options.keys // scale, runs)
    print(report(results, runs), text, sep="\n")
    if not options.quick:
        rewrite(options.write, "make bench-cluster", text)
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
