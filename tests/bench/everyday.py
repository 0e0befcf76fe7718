"""Measure the server CPU time of everyday workloads other than single puts and gets.

The workloads run in order on one server. The first workload writes every key twice in scattered order, with 1 kB
values, and the later workloads read that history. Run ``python -m tests.bench.everyday`` to compare pyetcd with etcd.
"""

from __future__ import annotations

import argparse
import http.client
import random
import shlex
import tempfile
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import grpc

from pyetcd.pb import rpc_pb2 as rpc
from tests.bench.measure import cpu_seconds, settle
from tests.bench.tools import benchmark
from tests.servers import UPSTREAM_ETCD, Server, command_under_test, etcdctl

PREFIX, PREFIX_END = b"/everyday/", b"/everyday0"
VALUE_BYTES = 1000
TXN_PUTS = 100
PAGE_KEYS = 1000
TIMEOUT = 300


class Workloads:
    """The workloads for one running server. ``write_keys`` must run first."""

    def __init__(self, endpoint: str, channel: grpc.Channel, scratch: Path, keys: int) -> None:
        self.endpoint = endpoint
        self.channel = channel
        self.scratch = scratch
        self.keys = [PREFIX + b"%09d" % number for number in range(keys)]
        self.old_revision = 0  # At this revision, every key has its first value.
        self.revision = 0

    def call(self, method: str, request) -> bytes:
        return self.channel.unary_unary(f"/etcdserverpb.{method}")(request.SerializeToString(), timeout=TIMEOUT)

    def write_keys(self) -> None:
        generator = random.Random(1)
        for _ in range(2):
            self.old_revision = self.revision
            keys = generator.sample(self.keys, len(self.keys))
            for at in range(0, len(keys), TXN_PUTS):
                puts = [{"key": key, "value": generator.randbytes(VALUE_BYTES)} for key in keys[at : at + TXN_PUTS]]
                response = self.call("KV/Txn", rpc.TxnRequest(success=[{"request_put": put} for put in puts]))
                self.revision = rpc.TxnResponse.FromString(response).header.revision

    def watch(self, expected: int, **options) -> None:
        request = rpc.WatchRequest(create_request=options).SerializeToString()
        stream = self.channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([request]), timeout=TIMEOUT)
        received = 0
        while received < expected:
            received += len(rpc.WatchResponse.FromString(next(stream)).events)
        stream.cancel()
        assert received == expected

    def watch_key(self) -> None:
        for key in self.keys[:3]:
            self.watch(2, key=key, start_revision=1)

    def watch_prefix(self) -> None:
        self.watch(len(self.keys), key=PREFIX, range_end=PREFIX_END, start_revision=self.old_revision + 1, prev_kv=True)

    def list_keys(self, expected: int, **options) -> None:
        response = rpc.RangeResponse.FromString(self.call("KV/Range", rpc.RangeRequest(**options)))
        assert len(response.kvs) == expected

    def list_old_revision(self) -> None:
        for at in range(0, len(self.keys), PAGE_KEYS):
            page = self.keys[at : at + PAGE_KEYS]
            self.list_keys(len(page), key=page[0], range_end=page[-1] + b"\0", revision=self.old_revision)

    def list_keys_only(self) -> None:
        for _ in range(5):
            self.list_keys(len(self.keys), key=PREFIX, range_end=PREFIX_END, keys_only=True)

    def hash_kv(self) -> None:
        for age in range(3):
            self.call("Maintenance/HashKV", rpc.HashKVRequest(revision=self.revision - age))

    def save_snapshot(self) -> None:
        etcdctl(self.endpoint, "snapshot", "save", str(self.scratch / "snapshot.db")).check_returncode()

    def compact(self) -> None:
        self.call("KV/Compact", rpc.CompactionRequest(revision=self.revision, physical=True))

    def run_benchmark(self, arguments: str) -> None:
        total = max(len(self.keys) // 10, 100)
        benchmark(self.endpoint, f"--clients=50 --conns=5 {arguments} --total={total}", total)

    def txn_put(self) -> None:
        self.run_benchmark("txn-put --txn-ops=8 --key-space-size=10000")

    def stm(self) -> None:
        self.run_benchmark("stm --keys=10000")

    def scrape_metrics(self) -> None:
        with closing(http.client.HTTPConnection(self.endpoint, timeout=TIMEOUT)) as connection:
            for _ in range(100):
                connection.request("GET", "/metrics")
                assert b"etcd_server_has_leader 1" in connection.getresponse().read()


WORKLOADS: dict[str, Callable[[Workloads], None]] = {
    "Transactions with 100 puts": Workloads.write_keys,
    "Watch of one key from revision 1": Workloads.watch_key,
    "Watch of a prefix from an old revision, with prev_kv": Workloads.watch_prefix,
    "Lists of 1,000 keys at an old revision": Workloads.list_old_revision,
    "Keys-only list": Workloads.list_keys_only,
    "HashKV at three recent revisions": Workloads.hash_kv,
    "Snapshot save": Workloads.save_snapshot,
    "Compaction": Workloads.compact,
    "Transactions with 8 puts": Workloads.txn_put,
    "Read-modify-write transactions (STM)": Workloads.stm,
    "Metrics scrape": Workloads.scrape_metrics,
}


def measure(program: str, keys: int = 100_000, only: str = "") -> dict[str, float]:
    """Start the server ``program``, and return its CPU seconds for each workload whose title contains ``only``."""
    chosen = [title for title in WORKLOADS if only.lower() in title.lower()]
    seconds: dict[str, float] = {}
    if not chosen:
        return seconds
    with tempfile.TemporaryDirectory() as scratch:
        command = [program] if Path(program).exists() else shlex.split(program)
        server = Server(command, Path(scratch), ["--quota-backend-bytes=8589934592"])
        server.start()
        try:
            options = [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)]
            with grpc.insecure_channel(server.endpoint, options) as channel:
                workloads = Workloads(server.endpoint, channel, Path(scratch), keys)
                for title, run in WORKLOADS.items():
                    if title in chosen or run is Workloads.write_keys:
                        before = cpu_seconds(server.pid)
                        run(workloads)
                        settle(server.pid)
                        seconds[title] = cpu_seconds(server.pid) - before
        finally:
            server.stop()
    return {title: seconds[title] for title in chosen}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--server", default=shlex.join(command_under_test()), help="Measure this pyetcd program.")
    parser.add_argument("--keys", type=int, default=100_000, help="Write this many keys (default: 100,000).")
    parser.add_argument("--only", default="", help="Measure only the workloads whose title contains this text.")
    options = parser.parse_args()
    etcd, pyetcd = (measure(program, options.keys, options.only) for program in (UPSTREAM_ETCD[0], options.server))
    print(f"{'Server CPU seconds':54}{'etcd':>8}{'pyetcd':>8}{'Ratio':>8}")
    for title in etcd:
        print(f"{title:54}{etcd[title]:8.3f}{pyetcd[title]:8.3f}{pyetcd[title] / etcd[title]:8.2f}")


if __name__ == "__main__":
    main()
