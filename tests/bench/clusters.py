"""Run the same workloads on one three-node cluster of each contestant. The figures are totals for all members."""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import NamedTuple

from tests.bench.loads import HUNDRED, PUT
from tests.bench.measure import anonymous_bytes
from tests.bench.rounds import SERVER_CPU, Commands, Rows, alternate_rows, field, load_servers
from tests.bench.side_by_side import scratch
from tests.bench.tools import LOAD_CPU, Load, benchmark, load
from tests.clusters.cluster import ETCD_ELECTION_MS, Cluster, eventually
from tests.upstream_tools import TOOLS_DIRECTORY

LEARNER_KEYS, LEARNER_RUNS = 1_000_000, 3


class Row(NamedTuple):
    """One workload. ``arguments`` are for etcd's benchmark tool, and ``at`` returns the endpoints for the clients."""

    work: str
    arguments: str
    at: Callable[[Cluster], str]
    total: int


def everywhere(cluster: Cluster) -> str:
    return ",".join(member.endpoint for member in cluster.members.values())


def leader(cluster: Cluster) -> str:
    return cluster.members[cluster.leader()].endpoint


def follower(cluster: Cluster) -> str:
    leading = cluster.leader()
    return next(member.endpoint for name, member in cluster.members.items() if name != leading)


RANGE = f"{HUNDRED} range foo --total={{total}} --consistency="
ROWS = {
    "put-100": Row("Put from 100 clients", f"{HUNDRED} {PUT}", everywhere, 2500),
    "put-8": Row("Put from 8 clients", f"--clients=8 --conns=8 {PUT}", everywhere, 500),
    "put-1": Row("Put to the leader from 1 client", f"--clients=1 --conns=1 {PUT}", leader, 200),
    "range-l": Row("Linearizable read from a follower", f"{RANGE}l", follower, 8000),
}


@contextmanager
def running(commands: Commands) -> Iterator[dict[str, Cluster]]:
    with ExitStack() as stack:
        clusters = {}
        for name, command in commands.items():
            folder = stack.enter_context(scratch())
            cluster = Cluster("ppp", folder, cpu=SERVER_CPU, pyetcd=tuple(command), election_ms=ETCD_ELECTION_MS)
            clusters[name] = stack.enter_context(cluster)
        yield clusters


def requests(commands: Commands, rounds: int) -> Rows:
    with running(commands) as clusters:
        pids = {name: [member.pid for member in cluster.members.values()] for name, cluster in clusters.items()}
        for cluster in clusters.values():
            cluster.ask("a", "put", "foo", "v" * 256)
        for key, row in ROWS.items():
            endpoints = {name: row.at(cluster) for name, cluster in clusters.items()}

            def run(name: str, _: int, row: Row = row, endpoints: dict[str, str] = endpoints) -> Load:
                return benchmark(endpoints[name], row.arguments.format(total=row.total), row.total)

            cpu, loads = load_servers(pids, rounds, run)
            yield f"{row.work} (µs)", cpu
            if key == "put-100":
                yield "p99 latency of these puts (ms)", field(loads, "p99")


def measure_learner(cluster: Cluster) -> dict[str, float]:
    """Measure how long a new learner needs to receive all keys, and the leader's p99 latency in that time."""
    endpoint = leader(cluster)
    load(endpoint, f"fill --clients=10 --conns=4 --total={LEARNER_KEYS} --prefix=million/")
    command = [
        "taskset",
        "-c",
        str(LOAD_CPU),
        TOOLS_DIRECTORY / "load",
        "pace",
        f"--endpoint={endpoint}",
        "--seconds=20",
    ]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as calling:
        started_at = time.monotonic()
        cluster.add("d", "p", learner=True)
        eventually(lambda: cluster.ask("d", "get", f"million/{LEARNER_KEYS - 1:08}", "--consistency=s"), 600)
        elapsed = time.monotonic() - started_at
        result = json.loads(calling.communicate()[0])
    return {
        "Time until a new learner has a million keys (s)": elapsed,
        "p99 latency of requests to the leader (ms)": result["p99_ms"],
        "Anonymous memory of all members (MiB)": sum(anonymous_bytes(m.pid) for m in cluster.members.values()) / 2**20,
    }


def learner(commands: Commands, rounds: int) -> Rows:
    def measure(name: str) -> dict[str, float]:
        with running({name: commands[name]}) as clusters:
            return measure_learner(clusters[name])

    return alternate_rows(commands, min(rounds, LEARNER_RUNS), measure)
