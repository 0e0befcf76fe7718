"""Measure the slowest request of clients that HAProxy holds during a move from etcd 3.5.16 to 3.7 and back."""

from __future__ import annotations

import argparse
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from pyetcd.client import Client
from pyetcd.pb import rpc_pb2 as rpc
from tests.clusters.raw_requests import Connection
from tests.migrate.held_clients.holding_proxy import HoldingProxy, Requests
from tests.migrate.methods.move.move_process import Move
from tests.migrate.source_clusters import advertising_server
from tests.upstream_tools import require_tool

WRITERS, BATCH, SETTLE_SECONDS, GOAL_SECONDS = 3, 100, 5, 2.0


def add_leased_keys(endpoint, count, ttl):
    with Connection(endpoint) as connection:
        for first in range(1, count + 1, BATCH):
            ids = range(first, min(first + BATCH, count + 1))
            for call in [connection.start("Lease/LeaseGrant", rpc.LeaseGrantRequest(ID=n, TTL=ttl), None) for n in ids]:
                call.result()
            puts = [{"request_put": {"key": b"/services/s%d" % n, "lease": n}} for n in ids]
            connection.call("KV/Txn", rpc.TxnRequest(success=puts))


def measure(folder, leases, ttl):
    with ExitStack() as stack:
        source, target = (advertising_server(folder / name, "--bcrypt-cost=10") for name in ("source", "target"))
        source.command = (str(require_tool("etcd-3.5.16")),)
        stack.enter_context(source)
        stack.callback(target.kill)
        add_leased_keys(source.endpoint, leases, ttl)
        proxy = stack.enter_context(HoldingProxy(source.endpoint, folder / "proxy"))
        move = stack.enter_context(Move(source, target, folder / "move", f"--seed={folder / 'seed.db'}"))
        move.restore_target()
        move.send("verify")
        client = stack.enter_context(Client(proxy.endpoint, timeout=60))
        lock = stack.enter_context(client.lock("/lock", ttl=10))
        stack.enter_context(client.watch("/idle"))
        for name in ("cutover", "rollback"):
            with ExitStack() as running:
                writers = [running.enter_context(Requests(lambda: client.put("/key", "1"))) for _ in range(WRITERS)]
                time.sleep(SETTLE_SECONDS)
                report = move.send(name, proxy.cutover_flag)
                time.sleep(SETTLE_SECONDS)
            seconds = [each for writer in writers for each in writer.seconds]
            print(
                f"{name} with {leases} leases: slowest request {max(seconds):.2f} s (goal: under {GOAL_SECONDS:g} s), "
                f"hold {report['hold_ms']} ms, {sum(len(writer.errors) for writer in writers)} of {len(seconds)} "
                f"requests failed, lock {'lost' if lock.lost.is_set() else 'kept'}",
                flush=True,
            )


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--leases", type=int, nargs="+", default=[0, 10_000], help="Run once with each number.")
    parser.add_argument("--ttl", type=int, default=3600, help="Give the leases this TTL in seconds (default: 3600).")
    options = parser.parse_args()
    for count in options.leases:
        with tempfile.TemporaryDirectory(prefix="hold-bench-") as directory:
            measure(Path(directory), count, options.ttl)
