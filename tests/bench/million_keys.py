"""A million keys of 256 B: memory, restart, cheap questions about them, and who stands still meanwhile.

The stalls: small calls are sent at a fixed rate (open loop) while one piece of heavy work runs; their p99 is the
figure.  The heavy work's client is h2load, which throws answers away, at a lower priority: a client that
decodes a million keys on the CPU of the paced one would be measured instead of the server.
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
from tests.bench.tools import Load, LoadFailed, beside, h2load_command, load
from tests.servers import Server
from tests.upstream_tools import FOLDER

KEYS = 1_000_000
RESTARTS = 3
FLAGS = ("--quota-backend-bytes=8589934592",)
PACE = "pace --clients=1 --conns=4 --rate=200 --seconds={seconds}"


@dataclass
class Size:
    """Memory in bytes and seconds, of one side."""

    fill_seconds: float
    rss_filled: int
    rss_restarted: int
    restart_seconds: float


def measure_size(server: Server, keys: int) -> Size:
    begun = time.monotonic()
    fill("million/", keys)(server)
    took = time.monotonic() - begun
    measure.settle(server.pid)
    filled = measure.rss_bytes(server.pid)
    restarts = []
    for _ in range(RESTARTS):
        server.stop()
        restarts.append(server.start(timeout=120))
    measure.settle(server.pid)
    return Size(took, filled, measure.rss_bytes(server.pid), sorted(restarts)[RESTARTS // 2])


def nothing(server: Server, seconds: float, flags: str = "") -> Load:
    return load(server.endpoint, PACE.format(seconds=seconds) + flags)


def big_range(server: Server, seconds: float) -> Load:
    with tempfile.TemporaryDirectory() as scratch:
        command = h2load_command(
            server.endpoint, messages.RANGE, messages.every_key(), Path(scratch), "-n 1000 -c 1 -m 1 -t 1"
        )
        with beside(command):
            return nothing(server, seconds)


def compaction(server: Server, seconds: float) -> Load:
    """Compact away a history of as many revisions as there are keys (every key was written twice)."""
    fields = [str(FOLDER / "etcdctl"), f"--endpoints={server.endpoint}"]
    said = subprocess.run([*fields, "get", "x", "-w", "fields"], capture_output=True, text=True, check=True).stdout
    revision = said.split('"Revision" : ')[1].split("\n")[0]
    with beside([*fields, "compaction", revision]):
        return nothing(server, seconds)


def delete(server: Server, seconds: float) -> Load:
    """All of the keys in one request, the last one of all; writes wait for it by nature, so these are reads."""
    etcdctl = f"{FOLDER / 'etcdctl'} --endpoints={server.endpoint} --command-timeout=60s"
    with beside(["sh", "-c", f"sleep 1; {etcdctl} del '' --prefix; exec sleep 60"]):
        try:
            return nothing(server, seconds, " --reads")
        except LoadFailed as error:
            if "request timed out" not in str(error):
                raise
            return Load(0, 0.0)  # official etcd may answer nobody for seven seconds and more


def flush(server: Server, seconds: float) -> Load:
    """So many bytes written that state must go to disk several times: 16 KiB values, distinct keys."""
    command = [str(FOLDER / "benchmark"), f"--endpoints={server.endpoint}", "--clients=20", "--conns=2", "put"]
    sizes = ["--total=1000000", "--rate=1000", "--key-space-size=1000", "--val-size=16384", "--key-size=16"]
    with beside([*command, *sizes, "--sequential-keys"]):
        return nothing(server, seconds)


STALLS: tuple[tuple[str, str, Callable[[Server, float], Load]], ...] = (
    ("quiet", "nothing else", nothing),
    ("range", "a range of a million keys, one after the other", big_range),
    ("compaction", "a compaction of a million old revisions", compaction),
    ("flush", "1,000 puts of 16 KiB a second: state goes to disk", flush),
    ("delete", "a delete of a million keys", delete),
)


def measure_stalls(server: Server, keys: int, seconds: float, calm: float) -> dict[str, Load]:
    fill("million/", keys)(server)  # again: now every key has an old revision
    measure.settle(server.pid)
    found = {}
    for name, _, during in STALLS:
        measure.wait_for_calm(calm)
        found[name] = during(server, seconds)
        measure.settle(server.pid)
    return found
