"""Measure stores that are larger than --value-cache-bytes.

cpu      CPU time with the default cache and without a cache. This part needs an idle machine.
node     Anonymous memory of one node with 1 GB of values and a cache of 32 MiB.
large    Anonymous memory of one node with 8 GB of values and a cache of 128 MiB. This part needs 20 GB of disk space.
cluster  Anonymous memory of three members with 1 GB of values, while a follower catches up from a snapshot.
"""

from __future__ import annotations

import argparse
import random
import statistics
import tempfile
import threading
from collections import defaultdict
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import grpc

from pyetcd.pb import rpc_pb2 as rpc
from tests.bench import large_database
from tests.bench.everyday import CHANNEL_OPTIONS, PAGE_KEYS, PREFIX, PREFIX_END, TIMEOUT, TXN_PUTS, Workloads
from tests.bench.measure import anonymous_bytes, cpu_seconds, settle
from tests.bench.snapshot_memory import INSTALLED
from tests.bench.table import grid
from tests.bench.tools import benchmark
from tests.clusters.cluster import ETCD_ELECTION_MS, Cluster, eventually
from tests.servers import UPSTREAM_ETCD, Server, command_under_test, etcdctl
from tools import build_mypyc

SMALL_CACHE = "--value-cache-bytes=32MiB"
KEYS, VALUE = 40_000, random.Random(0).randbytes(2000)
CONCURRENT, BEHIND = 50, 1000


class CacheWorkloads(Workloads):
    """The CPU workloads for one server. Each workload returns its number of requests."""

    def write_keys(self) -> None:
        self.random, self.revisions = random.Random(1), {}
        keys = self.random.sample(self.keys, len(self.keys))
        for at in range(0, len(keys), TXN_PUTS):
            part = keys[at : at + TXN_PUTS]
            request = rpc.TxnRequest(success=[{"request_put": {"key": key, "value": VALUE}} for key in part])
            self.revision = rpc.TxnResponse.FromString(self.call("KV/Txn", request)).header.revision
            self.revisions.update(dict.fromkeys(part, self.revision))

    def call_all(self, method: str, requests: Sequence) -> Iterator[bytes]:
        call = self.channel.unary_unary(f"/etcdserverpb.{method}")
        for at in range(0, len(requests), CONCURRENT):
            futures = [call.future(each.SerializeToString(), TIMEOUT) for each in requests[at : at + CONCURRENT]]
            yield from (future.result() for future in futures)

    def get(self) -> int:
        requests = [rpc.RangeRequest(key=key) for key in self.random.sample(self.keys, 4000)]
        assert all(VALUE in response for response in self.call_all("KV/Range", requests))
        return len(requests)

    def update(self) -> int:
        keys = self.random.sample(self.keys, 2 * BEHIND)
        requests = [
            rpc.TxnRequest(
                compare=[{"target": "MOD", "key": key, "mod_revision": self.revisions[key]}],
                success=[{"request_put": {"key": key, "value": VALUE}}],
                failure=[{"request_range": {"key": key}}],
            )
            for key in keys
        ]
        start = rpc.RangeResponse.FromString(self.call("KV/Range", rpc.RangeRequest(key=PREFIX))).header.revision + 1
        with ThreadPoolExecutor() as pool:
            watched = pool.submit(self.watch_from, start, len(keys))
            for key, body in zip(keys, self.call_all("KV/Txn", requests), strict=True):
                self.revisions[key] = rpc.TxnResponse.FromString(body).header.revision
            watched.result()
        self.revision = start + len(keys) - 1
        return len(keys)

    def watch_from(self, start: int, events: int) -> None:
        self.watch(events, key=PREFIX, range_end=PREFIX_END, start_revision=start, prev_kv=True)

    def resume_watch(self) -> int:
        for _ in range(10):
            self.watch_from(self.revision - BEHIND + 1, BEHIND)
        return 10

    def list_pages(self) -> int:
        starts = range(0, len(self.keys), PAGE_KEYS)
        for at in starts:
            self.list_keys(PAGE_KEYS, key=self.keys[at], range_end=self.keys[at + PAGE_KEYS - 1] + b"\0")
        return len(starts)


WORKLOADS = {
    "Random get": CacheWorkloads.get,
    "List of 1,000 keys": CacheWorkloads.list_pages,
    "Watched Kubernetes update": CacheWorkloads.update,
    "Watch from 1,000 revisions behind": CacheWorkloads.resume_watch,
}


@contextmanager
def running(command: Sequence[str], folder: Path, cpu: int | None = None) -> Iterator[Server]:
    server = Server(command, folder, large_database.FLAGS, cpu=cpu)
    server.start()
    try:
        yield server
    finally:
        server.kill()


def measure_cpu(folder: Path, options: argparse.Namespace) -> None:
    """The servers take turns in each workload, so that a change in the machine's speed affects all of them."""
    ours = command_under_test()
    commands = {"etcd": UPSTREAM_ETCD, "pyetcd": ours, "pyetcd, no cache": (*ours, "--value-cache-bytes=0")}
    if build_mypyc.is_current():
        compiled = str(build_mypyc.SERVER)
        commands |= {"pyetcd (mypyc)": (compiled,), "pyetcd (mypyc), no cache": (compiled, "--value-cache-bytes=0")}
    if options.before:
        commands["before"] = (options.before,)
    samples, sides = defaultdict(list), []
    with ExitStack() as stack:
        for number, (name, command) in enumerate(commands.items()):
            server = stack.enter_context(running(command, folder / str(number), cpu=0))
            channel = stack.enter_context(grpc.insecure_channel(server.endpoint, CHANNEL_OPTIONS))
            workloads = CacheWorkloads(server.endpoint, channel, folder, KEYS)
            workloads.write_keys()
            settle(server.pid)
            sides.append((name, server.pid, workloads))
        for title, run in [*WORKLOADS.items()] * options.runs:
            for name, pid, workloads in sides:
                before = cpu_seconds(pid)
                requests = run(workloads)
                settle(pid)
                samples[title, name].append((cpu_seconds(pid) - before) / requests * 1e6)
    rows = [[title, *(f"{statistics.median(samples[title, name]):,.0f}" for name in commands)] for title in WORKLOADS]
    print(grid(["CPU time per request (µs)", *commands], rows))


@contextmanager
def memory_report(title: str, *servers: Server) -> Iterator[None]:
    """Print the anonymous memory of each server after the block, and its peak in samples that are 0.1 s apart."""
    ended = threading.Event()

    def sample() -> list[int]:
        return [anonymous_bytes(process.pid) >> 20 if (process := each.process) else 0 for each in servers]

    def find_peaks() -> list[int]:
        peaks = sample()
        while not ended.wait(0.1):
            peaks = list(map(max, peaks, sample()))
        return peaks

    with ThreadPoolExecutor() as pool:
        peaks = pool.submit(find_peaks)
        try:
            yield
            settle(servers[0].pid)
        finally:
            ended.set()
    print(f"{title}: {sample()} MiB, peak {peaks.result()} MiB", flush=True)


def fill(server: Server, keys: int, value_bytes: int) -> None:
    value = random.Random(1).randbytes(value_bytes)
    with grpc.insecure_channel(server.endpoint, CHANNEL_OPTIONS) as channel, ThreadPoolExecutor(4) as pool:
        call = channel.unary_unary("/etcdserverpb.KV/Txn")

        def write(first: int) -> None:
            puts = [{"request_put": {"key": b"large/%08d" % n, "value": value}} for n in range(first, first + TXN_PUTS)]
            call(rpc.TxnRequest(success=puts).SerializeToString(), TIMEOUT)

        list(pool.map(write, range(0, keys, TXN_PUTS)))


def measure_node(folder: Path, _: argparse.Namespace) -> None:
    with running((*command_under_test(), SMALL_CACHE), folder) as server:
        with memory_report("Load", server):
            fill(server, 125_000, 8000)
        server.stop()
        with memory_report("Restart", server):
            server.start(timeout=TIMEOUT)
        for title, *arguments in (
            ("One list of all keys", "get", "--prefix", "large/", "--print-value-only"),
            ("Snapshot", "snapshot", "save", str(folder / "snapshot.db")),
            ("Deletion", "del", "--prefix", "large/"),
        ):
            with memory_report(title, server):
                etcdctl(
                    server.endpoint, f"--command-timeout={TIMEOUT}s", *arguments, timeout=TIMEOUT
                ).check_returncode()


def measure_large(folder: Path, _: argparse.Namespace) -> None:
    with running((*command_under_test(), "--value-cache-bytes=128MiB"), folder) as server:
        with memory_report("Load", server):
            for keys in (1_600_000, 400_000):  # the data of large_database.py
                fill(server, keys, large_database.VALUE_BYTES)
        server.stop()
        with memory_report("Restart", server):
            server.start(timeout=900)


def measure_cluster(folder: Path, _: argparse.Namespace) -> None:
    with Cluster("ppp", folder, (SMALL_CACHE, *large_database.FLAGS), election_ms=ETCD_ELECTION_MS) as cluster:
        leader = cluster.members[cluster.leader()]
        follower, other = (each for each in cluster.members.values() if each is not leader)

        def put(count: int) -> None:
            keys = f"--total={count} --key-space-size={count} --sequential-keys"
            benchmark(leader.endpoint, f"--clients=50 --conns=5 put {keys} --val-size=8000", count)

        with memory_report("Load (leader, followers)", leader, other, follower):
            put(125_000)
            follower.stop()
            put(6000)  # These are more entries than the leader keeps.
        installed = follower.log_text().count(INSTALLED)
        with memory_report("Snapshot (leader, follower, receiver)", leader, other, follower):
            follower.start(timeout=TIMEOUT)
            eventually(lambda: follower.log_text().count(INSTALLED) > installed, TIMEOUT)
        endpoints = ",".join(each.endpoint for each in cluster.members.values())
        done = etcdctl(endpoints, f"--command-timeout={TIMEOUT}s", "endpoint", "hashkv", timeout=TIMEOUT)
        hashes = [line.split(b", ")[1] for line in done.stdout.splitlines()]
        assert hashes == hashes[:1] * 3 != [], done


def main() -> None:
    parts = {"cpu": measure_cpu, "node": measure_node, "large": measure_large, "cluster": measure_cluster}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("part", choices=parts)
    parser.add_argument("--before", metavar="PROGRAM", help="Also measure the CPU time of this earlier pyetcd.")
    parser.add_argument("--runs", type=int, default=3, help="Take the median CPU time of this many runs (default: 3).")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        parts[options.part](Path(folder), options)


if __name__ == "__main__":
    main()
