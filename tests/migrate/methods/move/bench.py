"""Measure a move between two etcd servers: the initial copy, its memory, the write pause and the exact write rate."""

from __future__ import annotations

import argparse
import re
import tempfile
import time
from contextlib import contextmanager
from pathlib import Path
from threading import Event, Thread

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.remote_cluster.client import ClusterClient
from tests.migrate.bench import make_mirror_rate
from tests.migrate.methods.move.move_process import Move
from tests.migrate.migration_process import upstream_server
from tests.migrate.workload import KV, Client

FLAGS = "--bcrypt-cost=10", "--quota-backend-bytes=8000000000"
RATES = 500, 1000, 1500, 2000, 3000, 4000
RATE_SECONDS = 10
TICK_SECONDS = 0.02


def put_many(client, keys, size):
    requests = [rpc.PutRequest(key=b"/registry/pods/%07d" % n, value=bytes(size)) for n in keys]
    return sum(isinstance(each, bytes) for each in client.call_pipelined(KV + "Put", requests, bytes, 60))


def copy(folder, keys, size, *, per_transaction):
    with upstream_server(folder / "source", *FLAGS) as source, upstream_server(folder / "target", *FLAGS) as target:
        batched, single = Client(source.endpoint), ClusterClient([source.endpoint])
        for first in range(0, keys, 100):
            if per_transaction == 1:
                put_many(single, range(first, first + 100), size)
            else:
                batched.txn({b"/registry/pods/%07d" % n: bytes(size) for n in range(first, first + 100)}, [])
        slow = make_mirror_rate(source, folder / "make-mirror")
        move, began, memory = Move(source, target, folder / "move"), time.monotonic(), 0
        move.launch()
        while not move.is_ready():
            status = Path(f"/proc/{move.process.pid}/status").read_text()
            memory = max(memory, int(re.search(r"RssAnon:\s*(\d+)", status)[1]))
            time.sleep(TICK_SECONDS)
        rate = keys / (time.monotonic() - began)
        move.kill()
    print(
        f"{keys} keys of {size} bytes in {keys // per_transaction} revisions: {rate:.0f} keys/s, "
        f"{rate / slow:.1f} times make-mirror's {slow:.0f}, {memory >> 10} MiB of anonymous memory"
    )


@contextmanager
def writing(server, rate):
    """Send ``rate`` puts a second, and yield a list with the number of acknowledged puts of each step."""
    client, stop, counts, began = ClusterClient([server.endpoint]), Event(), [], time.monotonic()

    def run():
        sent = 0
        while not stop.wait(TICK_SECONDS):
            due = min(int((time.monotonic() - began) * rate) - sent, 500)
            counts.append(put_many(client, range(due), 1000))
            sent += due

    thread = Thread(target=run)
    thread.start()
    try:
        yield counts
    finally:
        stop.set()
        thread.join()


def switch(folder):
    target = upstream_server(folder / "target", *FLAGS)
    with (
        upstream_server(folder / "source", *FLAGS) as source,
        Move(source, target, folder / "move", f"--seed={folder / 'seed.db'}") as move,
    ):
        move.restore_target()
        move.send("verify")
        for name, primary in (("cutover", source), ("rollback", target)):
            with writing(primary, 200):
                time.sleep(3)
                print(f"{name} at 200 writes/s: {move.send(name)['pause_ms']} ms")
        for rate in RATES:
            with writing(source, rate) as counts:
                time.sleep(RATE_SECONDS)
                status = move.status()
                lag = Client(source.endpoint).revision() - status["revision"]
            keeps_up = status["lockstep"] and lag < rate / 2
            print(f"{sum(counts) / RATE_SECONDS:.0f} writes/s: {lag} revisions behind, keeps up exactly: {keeps_up}")
            if not keeps_up:
                break
    target.kill()


PARTS = {
    "copy": lambda folder: copy(folder, 100_000, 1000, per_transaction=100),
    "revisions": lambda folder: copy(folder, 100_000, 1000, per_transaction=1),
    "large": lambda folder: copy(folder, 125_000, 8000, per_transaction=100),
    "switch": switch,
}

if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS))
    for part in parser.parse_args().only:
        with tempfile.TemporaryDirectory(prefix="move-bench-") as name:
            PARTS[part](Path(name))
