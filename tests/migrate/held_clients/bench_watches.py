"""Measure the proxy's CPU time for each watch event, and its memory, with the HAProxy in PATH.

One etcd member without TLS sends each put of 256 bytes to all watch streams. The next put waits until all streams have
the event, so no events are batched. The figures of the script include its watch relay.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
from pathlib import Path

import psutil

from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.raw_requests import KeyValueClient
from tests.migrate.held_clients.holding_proxy import SCRIPT, HoldingProxy
from tests.migrate.migration_process import upstream_server


def cpu_seconds(processes):
    return sum(sum(each.cpu_times()[:2]) for each in processes)


def measure(folder, script, streams, puts):
    with upstream_server(folder / "etcd", "--unsafe-no-fsync") as server, KeyValueClient(server.endpoint) as writer:
        proxy = HoldingProxy(server.endpoint, folder)
        proxy.command = (sys.executable, str(script))
        with proxy, KeyValueClient(proxy.endpoint) as client:
            request = rpc.WatchRequest(create_request={"key": b"key"}).SerializeToString()
            watch = client.channel.unary_stream("/etcdserverpb.Watch/Watch")
            watches = [watch(request, timeout=600) for _ in range(streams)]
            assert all(map(next, watches))
            processes = [main := psutil.Process(proxy.pid), *main.children()]
            haproxy = [each for each in processes if "haproxy.cfg" in each.cmdline()]
            groups = {"script": [each for each in processes if each not in haproxy], "HAProxy": haproxy}
            before = {name: cpu_seconds(group) for name, group in groups.items()}
            for _ in range(puts):
                writer.put(b"key", bytes(256))
                assert all(map(next, watches))
            for name, group in groups.items():
                micros = (cpu_seconds(group) - before[name]) / (streams * puts) * 1e6
                megabytes = " + ".join(f"{each.memory_info().rss / 1e6:.0f}" for each in group)
                print(f"{streams} streams, {name}: {micros:.0f} µs per event, {megabytes} MB resident")
            began = time.monotonic()
            assert proxy.ask("held") == "ok"
            print(f"{streams} streams, hold: {time.monotonic() - began:.2f} s", flush=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--script", type=Path, default=SCRIPT, help="Measure this copy of etcd_proxy.py.")
    options = parser.parse_args()
    for streams, puts in ((1, 5000), (1000, 50)):
        with tempfile.TemporaryDirectory(prefix="watch-bench-") as directory:
            measure(Path(directory), options.script.absolute(), streams, puts)
