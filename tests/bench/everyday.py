"""Measure the server CPU time of everyday workloads other than single puts and gets.

The workloads run in order on one server of each contestant. The first workload writes every key twice in scattered
order, with 1 kB values, and the later workloads read that history.
"""

import http.client
import random
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from pathlib import Path

import grpc

from pyetcd.pb import rpc_pb2 as rpc
from tests.bench.rounds import Commands, Rows, load_servers
from tests.bench.side_by_side import serving
from tests.bench.tools import Load, benchmark
from tests.servers import etcdctl

PREFIX, PREFIX_END = b"/everyday/", b"/everyday0"
KEYS = 100_000
VALUE_BYTES = 1000
TXN_PUTS = 100
PAGE_KEYS = 1000
WATCHED_REVISIONS = 200
WATCHES, LARGE_PUTS = 4, 256
"""These are enough for each round to include rare work: etcd's garbage collection, and pyetcd's flushes."""
TIMEOUT = 300
CHANNEL_OPTIONS = [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)]


class Workloads:
    """The requests to one running server."""

    def __init__(self, endpoint: str, channel: grpc.Channel, scratch: Path, keys: int) -> None:
        self.endpoint = endpoint
        self.channel = channel
        self.scratch = scratch
        self.keys = [PREFIX + b"%09d" % number for number in range(keys)]
        self.revision = 0

    def call(self, method: str, request) -> bytes:
        return self.channel.unary_unary(f"/etcdserverpb.{method}")(request.SerializeToString(), timeout=TIMEOUT)

    def watch(self, expected: int, **options) -> None:
        request = rpc.WatchRequest(create_request=options).SerializeToString()
        stream = self.channel.stream_stream("/etcdserverpb.Watch/Watch")(iter([request]), timeout=TIMEOUT)
        received = 0
        while received < expected:
            received += len(rpc.WatchResponse.FromString(next(stream)).events)
        stream.cancel()
        assert received == expected

    def list_keys(self, expected: int, **options) -> None:
        response = rpc.RangeResponse.FromString(self.call("KV/Range", rpc.RangeRequest(**options)))
        assert len(response.kvs) == expected


class History(Workloads):
    """Each workload gets the number of the round, and returns the number of its operations."""

    def __init__(self, endpoint: str, channel: grpc.Channel, scratch: Path, rounds: int) -> None:
        super().__init__(endpoint, channel, scratch, KEYS)
        self.rounds = rounds
        self.random = random.Random(1)
        self.writes = [key for _ in range(2) for key in self.random.sample(self.keys, KEYS)]
        self.old_revision = 1 + KEYS // TXN_PUTS  # At this revision, every key has its first value.

    def share[T](self, items: Sequence[T], number: int) -> Sequence[T]:
        return items[len(items) * number // self.rounds : len(items) * (number + 1) // self.rounds]

    def write_keys(self, number: int) -> int:
        starts = self.share(range(0, len(self.writes), TXN_PUTS), number)
        for at in starts:
            puts = [
                {"key": key, "value": self.random.randbytes(VALUE_BYTES)} for key in self.writes[at : at + TXN_PUTS]
            ]
            response = self.call("KV/Txn", rpc.TxnRequest(success=[{"request_put": put} for put in puts]))
            self.revision = rpc.TxnResponse.FromString(response).header.revision
        return len(starts)

    def read_keys(self, _: int) -> int:
        for _ in range(100):
            gets = [{"request_range": {"key": key}} for key in self.random.sample(self.keys, TXN_PUTS)]
            assert len(self.call("KV/Txn", rpc.TxnRequest(success=gets))) > TXN_PUTS * VALUE_BYTES
        return 100

    def watch_key(self, number: int) -> int:
        self.watch(2, key=self.keys[number], start_revision=1)
        return 1

    def watch_prefix(self, _: int, prev_kv: bool = False) -> int:
        start, events = self.revision - WATCHED_REVISIONS + 1, WATCHED_REVISIONS * TXN_PUTS
        for _ in range(WATCHES):
            self.watch(events, key=PREFIX, range_end=PREFIX_END, start_revision=start, prev_kv=prev_kv)
        return WATCHES

    def list_old_revision(self, number: int) -> int:
        starts = self.share(range(0, KEYS, PAGE_KEYS), number)
        for at in starts:
            page = self.keys[at : at + PAGE_KEYS]
            self.list_keys(len(page), key=page[0], range_end=page[-1] + b"\0", revision=self.old_revision)
        return len(starts)

    def list_keys_only(self, _: int) -> int:
        self.list_keys(KEYS, key=PREFIX, range_end=PREFIX_END, keys_only=True)
        return 1

    def hash_kv(self, number: int) -> int:
        self.call("Maintenance/HashKV", rpc.HashKVRequest(revision=self.revision - number))
        return 1

    def save_snapshot(self, _: int) -> int:
        etcdctl(self.endpoint, "snapshot", "save", str(self.scratch / "snapshot.db")).check_returncode()
        return 1

    def compact(self, number: int) -> int:
        revision = self.share(range(self.old_revision + 1, self.revision + 1), number)[-1]
        self.call("KV/Compact", rpc.CompactionRequest(revision=revision, physical=True))
        return 1

    def put_large_values(self, _: int) -> int:
        for number in range(LARGE_PUTS):
            self.call("KV/Put", rpc.PutRequest(key=b"large/%d" % number, value=self.random.randbytes(512 << 10)))
        return LARGE_PUTS

    def stm(self, _: int) -> int:
        return benchmark(self.endpoint, "--clients=50 --conns=5 stm --keys=10000 --total=1000", 1000).ops

    def scrape_metrics(self, _: int) -> int:
        with closing(http.client.HTTPConnection(self.endpoint, timeout=TIMEOUT)) as connection:
            for _ in range(15):
                connection.request("GET", "/metrics")
                assert b"etcd_server_has_leader 1" in connection.getresponse().read()
        return 15


WORKLOADS: dict[str, Callable[[History, int], int]] = {
    "Transaction with 100 puts": History.write_keys,
    "Transaction with 100 gets": History.read_keys,
    "Watch of one key from revision 1": History.watch_key,
    "Watch of 20,000 past events": History.watch_prefix,
    "Watch of 20,000 past events, with prev_kv": lambda history, number: history.watch_prefix(number, prev_kv=True),
    "List of 1,000 keys at an old revision": History.list_old_revision,
    "Keys-only list of all keys": History.list_keys_only,
    "HashKV": History.hash_kv,
    "Snapshot save": History.save_snapshot,
    "Compaction": History.compact,
    "Read-modify-write transaction (STM)": History.stm,
    "Metrics scrape": History.scrape_metrics,
    "Put of 512 KiB": History.put_large_values,  # This comes last, because it defers the most work.
}


def history(commands: Commands, rounds: int) -> Rows:
    with serving(commands, ["--quota-backend-bytes=8589934592"]) as servers, ExitStack() as stack:
        pids, histories = {}, {}
        for name, server in servers.items():
            channel = stack.enter_context(grpc.insecure_channel(server.endpoint, CHANNEL_OPTIONS))
            pids[name], histories[name] = [server.pid], History(server.endpoint, channel, server.folder, rounds)
        for title, run in WORKLOADS.items():
            cpu, _ = load_servers(pids, rounds, lambda name, number, run=run: Load(run(histories[name], number), 0))
            yield f"{title} (ms)", {name: [each / 1000 for each in samples] for name, samples in cpu.items()}
