"""Benchmarks with a million keys of 256 B: memory usage, restart time, and latency during heavy operations.

To measure stalls, small requests are sent at a fixed rate (open loop) during one heavy operation, and their p99 latency
is reported. The heavy operation's client is h2load, which discards the responses and runs at a lower priority. A client
that decoded a million keys would delay the small requests, because both clients share a CPU.
"""

from __future__ import annotations

import subprocess
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from tests.bench import measure, messages
from tests.bench.loads import fill
from tests.bench.tools import Load, LoadFailed, h2load_command, in_background, load
from tests.servers import Server
from tests.upstream_tools import TOOLS_DIRECTORY

KEYS = 1_000_000
RESTARTS = 3
FLAGS = ("--quota-backend-bytes=8589934592",)
PACE = "pace --clients=1 --conns=4 --rate=200 --seconds={seconds}"


@dataclass
class Size:
    """The results for one server: memory usage in bytes, and durations in seconds."""

    fill_seconds: float
    memory: int
    rss_restarted: int
    restart_seconds: float
    small_cache_memory: int | None


def small_cache_memory(server: Server) -> int:
    server.stop()
    flags = server.flags
    server.flags = (*flags, "--value-cache-bytes=32MiB")
    server.start(timeout=120)
    server.flags = flags
    measure.settle(server.pid)
    return measure.anonymous_bytes(server.pid)


def measure_size(server: Server, keys: int, *, has_value_cache: bool) -> Size:
    started_at = time.monotonic()
    fill("million/", keys)(server)
    elapsed = time.monotonic() - started_at
    measure.settle(server.pid)
    small = small_cache_memory(server) if has_value_cache else None
    restarts = []
    for _ in range(RESTARTS):
        server.stop()
        restarts.append(server.start(timeout=120))
    measure.settle(server.pid)
    memory = measure.anonymous_bytes(server.pid)
    return Size(elapsed, memory, measure.rss_bytes(server.pid), sorted(restarts)[RESTARTS // 2], small)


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
            return Load(0, 0.0)  # etcd can be unresponsive for more than seven seconds


def flush(server: Server, seconds: float) -> Load:
    """Measure latency while 16 KiB values are written so quickly that the server flushes to disk several times."""
    command = [str(TOOLS_DIRECTORY / "benchmark"), f"--endpoints={server.endpoint}", "--clients=20", "--conns=2", "put"]
    sizes = ["--total=1000000", "--rate=1000", "--key-space-size=1000", "--val-size=16384", "--key-size=16"]
    with in_background([*command, *sizes, "--sequential-keys"]):
        return measure_latency(server, seconds)


STALLS: tuple[tuple[str, str, Callable[[Server, float], Load]], ...] = (
    ("quiet", "None", measure_latency),
    ("range", "Repeated ranges over a million keys", big_range),
    ("compaction", "Compaction of a million old revisions", compaction),
    ("flush", "1,000 puts of 16 KiB per second, with flushes to disk", flush),
    ("delete", "Deletion of a million keys", delete),
)


def measure_stalls(server: Server, keys: int, seconds: float, idle_timeout: float) -> dict[str, Load]:
    fill("million/", keys)(server)
    server.stop()
    server.start(timeout=120)
    fill("million/", keys)(server)  # overwrites every key, so that each has an old revision
    measure.settle(server.pid)
    found = {}
    for name, _, during in STALLS:
        measure.wait_for_idle_machine(idle_timeout)
        found[name] = during(server, seconds)
        measure.settle(server.pid)
    return found
