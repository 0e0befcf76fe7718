"""Benchmark upstream etcd and pyetcd with the same workloads on the same disk.

The server is pinned to CPU 0 and the load generator to CPU 1. Each group of workloads gets a new data directory for
each server. A workload runs --runs times, alternating between the servers, and the result is the median. CPU time per
request is the main measure, because throughput depends on other load on the machine.

All results are saved in build/bench/results.json, and the tables are generated from that file. You can therefore run
the suite in parts.

usage: python -m tests.bench.side_by_side [--only NAME ...] [--runs N] [--quick] [--write FILE]
"""

from __future__ import annotations

import argparse
import json
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict
from importlib import metadata
from pathlib import Path
from typing import Any

from pyetcd.cli.build_info import find_commit
from tests.bench import everyday, large_database, million_keys, page, table
from tests.bench.loads import MILLION_ROWS, SETTINGS, Row, Setting
from tests.bench.measure import Meter, anonymous_bytes, machine, wait_for_idle_machine
from tests.bench.tools import LoadFailed, h2load_program
from tests.servers import UPSTREAM_ETCD, NotReady, Server, command_under_test
from tests.upstream_tools import ROOT, TOOLS_DIRECTORY
from tools import build_mypyc

SERVER_CPU = 0
RESULTS_DIRECTORY = ROOT / "build" / "bench"
QUICK = 10
"""The divisor for the numbers of operations and keys with --quick, which is a smoke test and not a measurement."""


def sample(server: Server, row: Row, total: int) -> dict[str, float | None]:
    """Run one workload once on one server, and return the measurements."""
    while True:
        meter = Meter(server.pid)
        found = row.run(server, total)
        span = meter.stop()
        seconds = found.ops / found.rate
        if not row.adapt or seconds > 1:
            break
        total = int(total * min(2 / seconds, 100)) + 1
    return {
        "rate": found.rate,
        "p50": found.p50,
        "p99": found.p99,
        "cpu_us": span.server_cpu / found.ops * 1e6,
        "load_cpu_us": span.load_cpu / found.ops * 1e6,
        "memory": anonymous_bytes(server.pid),
        "others": span.others,
    }


class Suite:
    """Runs groups of workloads and saves the results."""

    def __init__(
        self, commands: dict[str, tuple[str, ...]], runs: int, quick: bool, idle_timeout: float, scratch: Path
    ) -> None:
        self.commands = commands
        self.calm = idle_timeout
        self.runs = 1 if quick else runs
        self.scale = QUICK if quick else 1
        self.scratch = scratch
        self.failures = 0
        # The results of --quick are kept separate from real measurements.
        self.file = RESULTS_DIRECTORY / ("quick.json" if quick else "results.json")
        self.results: dict[str, Any] = {"rows": {}, "sizes": {}, "latency": {}, "everyday": {}, "large": {}}
        if self.file.exists():
            self.results |= json.loads(self.file.read_text())

    def server(self, side: str, setting: str, flags: tuple[str, ...]) -> Server:
        directory = Path(tempfile.mkdtemp(prefix=f"{setting}-{side}-", dir=self.scratch))
        return Server(self.commands[side], directory, flags, cpu=SERVER_CPU)

    @contextmanager
    def temporary_server(self, side: str, setting: str, flags: tuple[str, ...]) -> Iterator[Server]:
        """Yield a server to start. Afterward, count any failure, delete the server's data and save the results."""
        server = self.server(side, setting, flags)
        try:
            yield server
        except (NotReady, LoadFailed) as problem:
            self.failed(setting, side, problem)
        finally:
            server.kill()
            shutil.rmtree(server.folder)
        self.save()

    def run_setting(self, setting: Setting) -> None:
        servers = {side: self.server(side, setting.name, setting.flags) for side in self.commands}
        try:
            for side, server in list(servers.items()):
                try:
                    setting.configure(server)
                    server.start()
                    setting.prepare(server)
                except (NotReady, LoadFailed) as problem:
                    self.failed(setting.name, side, problem)
                    servers.pop(side).kill()
            for row in setting.rows:
                self.run_row(row, servers)
        finally:
            for server in servers.values():
                server.stop()

    def run_row(self, row: Row, servers: dict[str, Server]) -> None:
        samples: dict[str, list[dict[str, float | None]]] = {side: [] for side in servers}
        broken: set[str] = set()
        for turn in range(self.runs):
            # Alternate the order, so that neither server always runs directly after the other.
            for side in sorted(servers, reverse=bool(turn % 2)):
                if side in broken:
                    continue
                wait_for_idle_machine(self.calm)
                try:
                    samples[side].append(sample(servers[side], row, max(row.total // self.scale, 1)))
                    print(f"  {row.name} {side} {format_sample(samples[side][-1])}", flush=True)
                except (LoadFailed, subprocess.TimeoutExpired) as problem:
                    broken.add(side)
                    self.failed(row.name, side, problem)
        kept = self.results["rows"].get(row.name, {}).get("samples", {})
        self.results["rows"][row.name] = {
            "work": row.work,
            "unit": row.unit,
            "goals": {"cpu": row.cpu_goal, "rate": row.rate_goal, "p50": row.p50_goal},
            "samples": kept | {side: found for side, found in samples.items() if found},
        }
        self.save()

    def run_million(self) -> None:
        """Run the million-key benchmarks. One server is loaded at a time."""
        servers = {side: self.server(side, "million", million_keys.FLAGS) for side in self.commands}
        keys = million_keys.KEYS // self.scale
        try:
            for side, server in list(servers.items()):
                try:
                    server.start()
                    size = million_keys.measure_size(server, keys, has_value_cache=side != "official")
                    self.results["sizes"][side] = asdict(size)
                    print(f"  million {side} {self.results['sizes'][side]}", flush=True)
                except (NotReady, LoadFailed) as problem:
                    self.failed("million", side, problem)
                    servers.pop(side).kill()
            for row in MILLION_ROWS:
                self.run_row(row, servers)
        finally:
            for server in servers.values():
                server.stop()
        self.save()

    def run_stalls(self) -> None:
        """Measure latency during heavy operations. Each run needs a new server, because it deletes all keys."""
        keys = million_keys.KEYS // self.scale
        self.results["latency"] |= {side: [] for side in self.commands}
        for turn in range(self.runs):
            for side in sorted(self.commands, reverse=bool(turn % 2)):
                with self.temporary_server(side, "stalls", million_keys.FLAGS) as server:
                    server.start()
                    loads = million_keys.measure_stalls(server, keys, 10 / self.scale + 2, self.calm)
                    found = {name: load.p99 for name, load in loads.items()}
                    self.results["latency"][side].append(found)
                    print(f"  stalls {side} {format_sample(found)}", flush=True)

    def run_everyday(self) -> None:
        self.results["everyday"] |= {side: [] for side in self.commands}
        for turn in range(self.runs):
            for side in sorted(self.commands, reverse=bool(turn % 2)):
                wait_for_idle_machine(self.calm)
                found = everyday.measure(shlex.join(self.commands[side]), 100_000 // self.scale)
                self.results["everyday"][side].append(found)
                print(f"  everyday {side} {format_sample(found)}", flush=True)
        self.save()

    def run_large(self) -> None:
        """Measure each database size once, and delete each database before the next one is loaded."""
        for size in (size // self.scale for size in large_database.SIZES):
            for side in self.commands:
                with self.temporary_server(side, "large", large_database.FLAGS) as server:
                    server.start()
                    found = large_database.measure_database(server, size)
                    self.results["large"].setdefault(f"{size / 1e9:g} GB of values", {})[side] = found
                    print(f"  large {size} {side} {format_sample(found)}", flush=True)

    def failed(self, name: str, side: str, problem: Exception) -> None:
        self.failures += 1
        print(f"  {name} failed on {side}: {problem}", file=sys.stderr, flush=True)

    def save(self) -> None:
        self.file.write_text(json.dumps(self.results, indent=1))


def format_sample(fields: dict[str, float | None]) -> str:
    return " ".join(f"{name}={table.figure(value)}" for name, value in fields.items() if name != "memory")


def version(side: str, command: tuple[str, ...]) -> str:
    """Describe a server's version. pyetcd's --version emulates etcd, so use the Git commit."""
    try:
        output = subprocess.run([*command, "--version"], capture_output=True, text=True, timeout=30).stdout
    except OSError:
        return f"{shlex.join(command)}: not found"
    first = output.splitlines()[0] if output else "unknown version"
    if side == "official":
        return first.replace(" Version:", "")
    return f"pyetcd {find_commit()[:8] or metadata.version('pyetcd-server')}"


METHOD = """\
Each cell shows etcd / pyetcd (pure Python) / pyetcd (mypyc). A cell with two values omits the mypyc build. Each ratio
is the pure-Python build divided by etcd, and the CPU ratio is followed by that of the mypyc build. The values are
medians of {runs} runs that alternate between the servers.

The server runs on CPU 0 and the load generator on CPU 1, with the same disk. Other processes used at most {others}
CPUs. CPU time is the server's user and system time, including work that the server defers until after the run.
"""


def report(results: dict[str, Any], runs: int) -> str:
    order = [row.name for setting in SETTINGS for row in setting.rows] + [row.name for row in MILLION_ROWS]
    rows = {name: results["rows"][name] for name in order if name in results["rows"]}
    method = METHOD.format(runs=runs, others=table.other_cpu_usage(rows))
    return "\n".join((results["machine"], method, table.work_table(rows), *page.sections(results).values()))


def main() -> int:
    names = [setting.name for setting in SETTINGS] + ["everyday", "million", "stalls"]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "--only",
        nargs="+",
        choices=[*names, "large"],
        default=names,
        metavar="NAME",
        help=f"Run only these groups: {', '.join(names)}. The group large runs only if it is named.",
    )
    sides = [*table.SIDES, table.COMPILED]
    parser.add_argument("--sides", nargs="+", choices=sides, default=sides if build_mypyc.is_current() else sides[:2])
    parser.add_argument("--official", default=shlex.join(UPSTREAM_ETCD), help="Command that starts upstream etcd.")
    parser.add_argument("--ours", default=shlex.join(command_under_test()), help="Command that starts pyetcd.")
    parser.add_argument("--compiled", default=str(build_mypyc.SERVER), help="Command that starts the mypyc build.")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument(
        "--calm", type=float, default=0, help="Before each run, wait up to this many seconds for an idle machine."
    )
    parser.add_argument("--quick", action="store_true", help="Do one short run, and do not update the docs.")
    parser.add_argument("--folder", type=Path, help="Parent of the data directories (default: build/bench).")
    parser.add_argument(
        "--write",
        type=Path,
        help="Write the tables to this page (default for a full run: docs/concepts/benchmarks.md).",
    )
    options = parser.parse_args()
    if not (TOOLS_DIRECTORY / "benchmark").exists():
        parser.error("etcd's benchmark tool is not built. Run `make peers`")
    if {"h2load", "stalls"} & set(options.only):
        try:
            h2load_program()
        except LoadFailed as problem:
            parser.error(str(problem))

    RESULTS_DIRECTORY.mkdir(parents=True, exist_ok=True)
    commands = {side: tuple(shlex.split(getattr(options, side))) for side in options.sides}
    with tempfile.TemporaryDirectory(dir=options.folder or RESULTS_DIRECTORY) as scratch:
        suite = Suite(commands, options.runs, options.quick, options.calm, Path(scratch))
        versions = " and ".join(version(side, commands[side]) for side in table.SIDES if side in commands)
        suite.results["machine"] = f"Servers: {versions}. Machine: {machine()}.\n"
        for setting in SETTINGS:
            if setting.name in options.only:
                print(setting.name, flush=True)
                suite.run_setting(setting)
        if "everyday" in options.only:
            suite.run_everyday()
        if "large" in options.only:
            suite.run_large()
        if {"million", "stalls"} & set(options.only):
            suite.run_million()
        if "stalls" in options.only:
            suite.run_stalls()
    print(report(suite.results, suite.runs))
    is_full_run = options.only == names and {*table.SIDES} <= {*commands} and not options.quick
    if target := options.write or (ROOT / "docs" / "concepts/benchmarks.md" if is_full_run else None):
        page.publish(suite.results, target)
    return 1 if suite.failures else 0


if __name__ == "__main__":
    sys.exit(main())
