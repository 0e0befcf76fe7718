"""Measure one node at etcd's suggested maximum of 8 GB.

The values have 4 kB, and a fifth of them are old revisions. The benchmark needs about 12 GB of memory and 20 GB of disk
space.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

import grpc

from pyetcd.pb import rpc_pb2
from tests.bench import measure, messages
from tests.bench.million_keys import measure_latency
from tests.bench.rounds import Commands, Rows, alternate_rows
from tests.bench.side_by_side import serving
from tests.bench.tools import load
from tests.servers import Server, etcdctl

SIZE = 8_000_000_000  # the bytes of all values, including old revisions
FLAGS = ("--quota-backend-bytes=34359738368",)
VALUE_BYTES = 4000
PAGE_KEYS = 500
MEASUREMENTS = {
    "load": "CPU time to load the data (s)",
    "restart": "Time to restart (s)",
    "list": "CPU time to list all keys in pages (s)",
    "snapshot": "CPU time to send a snapshot (s)",
    "compaction": "CPU time to compact (s)",
    "p99": "p99 latency of small requests (ms)",
    "memory": "Memory after the restart (MiB)",
}


def measure_database(server: Server, size: int) -> dict[str, float | None]:
    """Fill a running server, and return the MEASUREMENTS. A fifth of the data consists of old revisions."""
    found: dict[str, float | None] = {}

    @contextmanager
    def cpu_time(name: str) -> Iterator[None]:
        meter = measure.Meter(server.pid)
        yield
        found[name] = meter.stop()

    keys = size // VALUE_BYTES * 4 // 5
    with cpu_time("load"):
        for count in (keys, keys // 4):
            load(server.endpoint, f"fill --clients=4 --total={count} --prefix=large/ --val-size={VALUE_BYTES}")
    server.stop()
    found["restart"] = server.start(timeout=900)
    measure.settle(server.pid)
    found["memory"] = measure.anonymous_bytes(server.pid) / 2**20
    found["p99"] = measure_latency(server, 5).p99
    with grpc.insecure_channel(server.endpoint, [("grpc.enable_http_proxy", 0)]) as channel:
        with cpu_time("list"):
            revision = _list_all(channel, keys)
        with cpu_time("snapshot"):
            received = sum(map(len, channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")(b"", timeout=900)))
    assert received > size, f"the snapshot has only {received} of {size} bytes"
    with cpu_time("compaction"):
        arguments = ("compaction", "--physical", "--command-timeout=900s", str(revision))
        etcdctl(server.endpoint, *arguments, timeout=900).check_returncode()
    return found


def large(commands: Commands, _: int) -> Rows:
    def on_new_server(name: str) -> dict[str, float]:
        with serving({name: commands[name]}, FLAGS) as servers:
            return {MEASUREMENTS[key]: value for key, value in measure_database(servers[name], SIZE).items()}

    return alternate_rows(commands, 1, on_new_server)


def _list_all(channel: grpc.Channel, keys: int) -> int:
    """Read all keys, and return the current revision."""
    call, listed = channel.unary_unary(messages.RANGE), 0
    for first in range(0, keys, PAGE_KEYS):
        request = rpc_pb2.RangeRequest(key=b"large/%08d" % first, range_end=b"large/%08d" % (first + PAGE_KEYS))
        response = rpc_pb2.RangeResponse.FromString(call(request.SerializeToString(), timeout=60))
        listed += len(response.kvs)
    assert listed == keys, f"the server listed {listed} of {keys} keys"
    return response.header.revision
