"""Benchmarks with a million keys of 256 B: memory usage, restart time, and latency during heavy operations.

To measure stalls, small requests are sent at a fixed rate (open loop) during one heavy operation, and their p99 latency
is reported. The heavy operation's client is h2load, which discards the responses and runs at a lower priority. A client
that decoded a million keys would delay the small requests, because both clients share a CPU.
"""

from __future__ import annotations

import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

from tests.bench import measure, messages
from tests.bench.loads import etcd_benchmark, fill
from tests.bench.rounds import OURS, REFERENCE, Commands, Rows, alternate_rows, load_servers
from tests.bench.side_by_side import serving
from tests.bench.tools import Load, LoadFailed, h2load_command, in_background, load
from tests.servers import Server
from tests.upstream_tools import TOOLS_DIRECTORY

KEYS = 1_000_000
RESTARTS = 5
STALL_RUNS, STALL_SECONDS = 3, 12
FLAGS = ("--quota-backend-bytes=8589934592",)
PACE = "pace --clients=1 --conns=4 --rate=200 --seconds={seconds}"


first_page = etcd_benchmark("--clients=1 --conns=1 range million/ million0 --consistency=s --limit=500 --total={total}")


def restart(server: Server) -> dict[str, float]:
    server.stop()
    seconds = server.start()
    measure.settle(server.pid)
    return {
        "Time to restart (s)": seconds,
        "Anonymous memory after a restart (MiB)": measure.anonymous_bytes(server.pid) / 2**20,
        "RSS after a restart, including file pages (MiB)": measure.rss_bytes(server.pid) / 2**20,
    }


def million(commands: Commands, rounds: int) -> Rows:
    with serving({name: commands[name] for name in (REFERENCE, OURS)}, FLAGS) as servers:
        for server in servers.values():
            fill("million/", KEYS)(server)
        yield from alternate_rows(servers, min(rounds, RESTARTS), lambda name: restart(servers[name]))
        pids = {name: [server.pid] for name, server in servers.items()}
        cpu, _ = load_servers(pids, rounds, lambda name, _: first_page(servers[name], 10))
        yield "First 500 keys, with the total count (µs)", cpu
        servers[OURS].flags = (*FLAGS, "--value-cache-bytes=32MiB")
        title = "Anonymous memory after a restart (MiB)"
        yield "Anonymous memory with a value cache of 32 MiB (MiB)", {OURS: [restart(servers[OURS])[title]]}


def measure_latency(server: Server, seconds: float, flags: str = "") -> Load:
    return load(server.endpoint, PACE.format(seconds=seconds) + flags)


def big_range(server: Server, seconds: float) -> Load:
    with tempfile.TemporaryDirectory() as scratch:
        command = h2load_command(
            server.endpoint, messages.RANGE, messages.every_key(), Path(scratch), "-n 1000 -c 1 -m 1 -t 1"
        )
        with in_background(command):
            return measure_latency(server, seconds)


def compaction(server: Server, seconds: float) -> Load:
    """Measure latency during a compaction that removes one old revision of every key."""
    fields = [str(TOOLS_DIRECTORY / "etcdctl"), f"--endpoints={server.endpoint}"]
    output = subprocess.run([*fields, "get", "x", "-w", "fields"], capture_output=True, text=True, check=True).stdout
    revision = output.split('"Revision" : ')[1].split("\n")[0]
    with in_background([*fields, "compaction", revision]):
        return measure_latency(server, seconds)


def delete(server: Server, seconds: float) -> Load:
    """Measure latency while one request deletes all keys.

    This must be the last benchmark. It sends only reads, because writes always wait for the deletion.
    """
    etcdctl = f"{TOOLS_DIRECTORY / 'etcdctl'} --endpoints={server.endpoint} --command-timeout=60s"
    with in_background(["sh", "-c", f"sleep 1; {etcdctl} del '' --prefix; exec sleep 60"]):
        try:
            return measure_latency(server, seconds, " --reads")
        except LoadFailed as error:
            if "request timed out" not in str(error):
                raise
            return Load(0, 0.0, p99=7000)  # A lower bound: the request timeout has passed.


def flush(server: Server, seconds: float) -> Load:
    """Measure latency while 16 KiB values are written so quickly that the server flushes to disk several times."""
    command = [str(TOOLS_DIRECTORY / "benchmark"), f"--endpoints={server.endpoint}", "--clients=20", "--conns=2", "put"]
    sizes = ["--total=1000000", "--rate=1000", "--key-space-size=1000", "--val-size=16384", "--key-size=16"]
    with in_background([*command, *sizes, "--sequential-keys"]):
        return measure_latency(server, seconds)


STALLS: dict[str, Callable[[Server, float], Load]] = {
    "no other work": measure_latency,
    "repeated ranges over a million keys": big_range,
    "a compaction of a million old revisions": compaction,
    "1,000 puts of 16 KiB per second": flush,
    "the deletion of a million keys": delete,
}


def measure_stalls(server: Server) -> dict[str, float]:
    fill("million/", KEYS)(server)
    restart(server)
    fill("million/", KEYS)(server)  # overwrites every key, so that each has an old revision
    found = {}
    for title, during in STALLS.items():
        measure.settle(server.pid)
        found[f"p99 latency during {title} (ms)"] = during(server, STALL_SECONDS).p99
    return found


def stalls(commands: Commands, rounds: int) -> Rows:
    def on_new_server(name: str) -> dict[str, float]:
        with serving({name: commands[name]}, FLAGS) as servers:
            return measure_stalls(servers[name])

    return alternate_rows(commands, min(rounds, STALL_RUNS), on_new_server)
