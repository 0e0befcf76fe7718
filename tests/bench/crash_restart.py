"""Compare the CPU time of a restart after kill -9, and the cost of the puts before it, between pyetcd commands."""

import argparse
import re
import subprocess
import tempfile
from pathlib import Path
from statistics import median
from urllib.request import urlopen

from tests.bench.measure import cpu_seconds
from tests.servers import Server
from tests.upstream_tools import require_tool


def cpu_until_healthy(server):
    server.start()
    urlopen(f"{server.url}/health", timeout=60).close()
    return cpu_seconds(server.process.pid)


def measure(command, puts, clients):
    with tempfile.TemporaryDirectory(prefix="crash-restart-") as folder, Server([command], Path(folder)) as server:
        before = cpu_seconds(server.process.pid)
        load = "put", f"--total={puts}", f"--clients={clients}", "--val-size=512", "--key-space-size=5000"
        benchmark = require_tool("benchmark"), f"--endpoints={server.endpoint}", "--precise", *load
        output = subprocess.run(benchmark, capture_output=True, text=True, check=True, timeout=600).stdout
        written = re.search(r"\nwrite_bytes: (\d+)", Path(f"/proc/{server.process.pid}/io").read_text())[1]
        results = {
            "µs per put": (cpu_seconds(server.process.pid) - before) / puts * 1e6,
            "p99 in ms": float(re.search(r"\s99% in (\S+)", output)[1]) * 1000,
            "MB written": int(written) / 1e6,
        }
        server.kill()
        results["s after a kill"] = cpu_until_healthy(server)
        server.stop()
        return results | {"s after a stop": cpu_until_healthy(server)}


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commands", nargs="+", help="Absolute paths of the pyetcd commands.")
    parser.add_argument("--puts", type=int, default=45_000)
    parser.add_argument("--clients", type=int, default=1)
    parser.add_argument("--rounds", type=int, default=3)
    args = parser.parse_args()
    rounds = [{each: measure(each, args.puts, args.clients) for each in args.commands} for _ in range(args.rounds)]
    for command, names in rounds[0].items():
        print(command, *(f"{median(each[command][name] for each in rounds):.2f} {name}" for name in names), sep=", ")
