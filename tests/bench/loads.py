"""The workloads of the benchmark, one for each table row, grouped by the server configuration that they need.

etcd's benchmark tool has these pitfalls:

- ``put`` without --key-space-size writes the same key every time.
- ``watch`` without --put-rate hangs after one put.
- The latencies of ``watch`` measure only the tool's own loop.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from dataclasses import dataclass
from uuid import uuid4

from tests.bench import messages
from tests.bench.tls import over_tls, with_tls
from tests.bench.tools import Load, benchmark, h2load, in_background, load
from tests.servers import Server, etcdctl

HUNDRED = "--clients=100 --conns=10"


@dataclass(frozen=True)
class Row:
    """One workload. ``run(server, total)`` performs about ``total`` operations."""

    name: str
    work: str
    run: Callable[[Server, int], Load]
    total: int


@dataclass(frozen=True)
class Setting:
    """Workloads that share one server, with the server's additional flags and initial data."""

    name: str
    rows: tuple[Row, ...]
    flags: tuple[str, ...] = ()
    prepare: Callable[[Server], None] = lambda server: None
    configure: Callable[[Server], None] = lambda server: None
    """Called before the server starts, to set flags that depend on the server instance."""


def etcd_benchmark(arguments: str, latency: bool = True) -> Callable[[Server, int], Load]:
    """Return a workload that runs etcd's benchmark tool.

    {total} in ``arguments`` is replaced by the operation count.
    """
    return lambda server, total: benchmark(server.endpoint, arguments.format(total=total), total, latency=latency)


def put_foo(server: Server) -> None:
    etcdctl(server.endpoint, "put", "foo", "v" * 256).check_returncode()


def fill(prefix: str, count: int) -> Callable[[Server], None]:
    def prepare(server: Server) -> None:
        load(server.endpoint, f"fill --clients=20 --conns=4 --total={count} --prefix={prefix}")

    return prepare


def lists(server: Server) -> None:
    fill("list1/", 1000)(server)
    fill("list2/", 10000)(server)


PUT = "put --total={total} --key-space-size={total} --val-size=256 --key-size=16 --sequential-keys"
FAN_OUT_WATCHERS = 1000


def watch_fan_out(server: Server, total: int) -> Load:
    puts = total // FAN_OUT_WATCHERS
    arguments = (
        "--clients=1 --conns=1 watch --streams=10 --watch-per-stream=100 --watched-key-total=1 "
        f"--put-total={puts} --put-rate=1000000"
    )
    return benchmark(server.endpoint, arguments, puts * FAN_OUT_WATCHERS, latency=False)


def with_busy_cpus(run: Callable[[Server, int], Load]) -> Callable[[Server, int], Load]:
    """Wrap a workload so that a busy loop runs on each CPU. The result then depends on the server's time per wakeup."""

    spin = [sys.executable, "-c", "while True: pass"]

    def beside_two(server: Server, total: int) -> Load:
        with in_background(spin, cpu=0, nice=0), in_background(spin, cpu=1, nice=0):
            return run(server, total)

    return beside_two


def kubernetes_txn(server: Server, total: int) -> Load:
    """Each run has new keys, because the clients would not know the revisions of earlier keys."""
    return load(server.endpoint, f"txn {HUNDRED} --total={total} --keys=1000 --prefix=/registry/{uuid4().hex[:8]}/")


RANDOM_KEYS = 100_000


def random_reads(server: Server, total: int) -> Load:
    return load(server.endpoint, f"get {HUNDRED} --total={total} --keys={RANDOM_KEYS} --prefix=random/")


def h2load_of(method: str, message: bytes) -> Callable[[Server, int], Load]:
    return lambda server, total: h2load(server.endpoint, method, message, f"-n {total} -c 10 -m 10 -t 1")


WATCH_MANY = (
    f"{HUNDRED} watch --streams=100 --watch-per-stream=10 --watched-key-total=1000 --key-space-size=1000 "
    "--sequential-keys --put-total={total} --put-rate=1000000"
)

SETTINGS: tuple[Setting, ...] = (
    Setting(
        "put-100",
        (Row("put-100", "Put, 256 B, distinct keys, 100 clients on 10 connections", etcd_benchmark(f"{HUNDRED} {PUT}"),
             40000),),
    ),
    Setting(
        "put-100c",
        (Row("put-100c", "Put, 256 B, distinct keys, 100 clients on 100 connections",
             etcd_benchmark(f"--clients=100 --conns=100 {PUT}"), 40000),),
    ),
    Setting(
        "put-1",
        (Row("put-1", "Put, 1 client", etcd_benchmark(f"--clients=1 --conns=1 {PUT}"), 3000),),
    ),
    Setting(
        "range",
        (
            Row("range-l", "Linearizable read of one key, 100 clients on 10 connections",
                etcd_benchmark(f"{HUNDRED} range foo --consistency=l --total={{total}}"), 60000),
            Row("range-s", "Serializable read of one key, 100 clients on 10 connections",
                etcd_benchmark(f"{HUNDRED} range foo --consistency=s --total={{total}}"), 60000),
        ),
        prepare=put_foo,
    ),
    Setting(
        "scattered",
        (Row("range-random", "Read of a random key", random_reads, 60000),),
        prepare=fill("random/", RANDOM_KEYS),
    ),
    Setting(
        "tls",
        (
            Row("tls-put-100", "Put over TLS, 256 B, distinct keys, 100 clients on 10 connections",
                over_tls(f"{HUNDRED} {PUT}"), 40000),
            Row("tls-put-100c", "Put over TLS, 256 B, distinct keys, 100 clients on 100 connections",
                over_tls(f"--clients=100 --conns=100 {PUT}"), 40000),
            Row("tls-range-l", "Linearizable read of one key over TLS, 100 clients on 10 connections",
                over_tls(f"{HUNDRED} range foo --consistency=l --total={{total}}"), 60000),
            Row("tls-range-100c", "Linearizable read of one key over TLS, 100 clients on 100 connections",
                over_tls("--clients=100 --conns=100 range foo --consistency=l --total={total}"), 60000),
            Row("plain-range-100c", "Linearizable read of one key without TLS, 100 clients on 100 connections",
                etcd_benchmark("--clients=100 --conns=100 range foo --consistency=l --total={total}"), 60000),
        ),
        prepare=put_foo,
        configure=with_tls,
    ),
    Setting(
        "lists",
        (
            Row("list-1000", "Range of 1,000 keys", etcd_benchmark(
                "--clients=10 --conns=2 range list1/ list10 --consistency=s --total={total}"), 2000),
            Row("list-10000", "Range of 10,000 keys", etcd_benchmark(
                "--clients=10 --conns=2 range list2/ list20 --consistency=s --total={total}"), 200),
        ),
        prepare=lists,
    ),
    Setting(
        "txn",
        (Row("txn-k8s", "Kubernetes transaction (compare the revision, then put or get), 100 clients on 10 connections",
             kubernetes_txn, 40000),),
    ),
    Setting(
        "fan-out",
        (Row("watch-fan-out", "1 writer, 1,000 watchers of one key on 10 streams", watch_fan_out,
             800000),),
    ),
    Setting(
        "many-keys",
        (Row("watch-many-keys", "1,000 watchers of 1,000 keys", etcd_benchmark(WATCH_MANY, latency=False),
             20000),),
    ),
    Setting(
        "busy",
        tuple(
            Row(f"busy-{writers}", f"Put, {writers} at a time, with a busy loop on each CPU",
                with_busy_cpus(etcd_benchmark(f"--clients={writers} --conns={writers} {PUT}")),
                500 * writers)
            for writers in (1, 2, 4, 8)
        ),
    ),
    Setting(
        "lease",
        (Row("lease-keep-alive", "Lease keep-alive (one stream per request), 100 clients on 10 connections",
             etcd_benchmark(f"{HUNDRED} lease-keepalive --total={{total}}"), 40000),),
    ),
    Setting(
        "h2load",
        (
            Row("h2load-range", "Serializable read of one key with h2load, 10 streams on each of 10 connections",
                h2load_of(messages.RANGE, messages.one_key()), 100000),
            Row("h2load-put", "Put of one key with h2load, 10 streams on each of 10 connections",
                h2load_of(messages.PUT, messages.put()), 60000),
        ),
        prepare=put_foo,
    ),
)  # fmt: skip
