"""Compare the CPU time per request of this version and an earlier version, for each workload of loads.py.

Consecutive runs differ by 15% on a shared host. Both servers therefore run at the same time on CPU 0, with both load
generators on CPU 1, so that noise affects them equally. The absolute values are higher than for a single server, and
only their ratio is meaningful. Each run starts new servers, because two processes of the same version can differ by
several percent for as long as they live. A group gets additional runs while one of its medians is too close to the
limit for its noise, on either side.

usage: python -m tests.bench.regression COMMAND [--ours COMMAND] [--only NAME ...] [--runs N]
"""

from __future__ import annotations

import argparse
import random
import shlex
import sys
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from statistics import median, stdev

from tests.bench import table
from tests.bench.loads import SETTINGS, Row, Setting
from tests.bench.measure import Meter
from tests.bench.rounds import Commands
from tests.bench.side_by_side import prepared
from tests.servers import Server, command_under_test

MAX_CPU_RATIO = 1.03
MAX_RUNS_FACTOR = 3


def repeat(run_group: Callable[[], Iterable[tuple[str, float]]], runs: int) -> dict[str, list[float]]:
    """Return the new CPU time divided by the old, for each workload and run."""
    ratios: dict[str, list[float]] = {}
    for done in range(MAX_RUNS_FACTOR * runs):
        if done >= runs and not any(map(is_undecided, ratios.values())):
            break
        for name, ratio in run_group():
            ratios.setdefault(name, []).append(ratio)
            print(f"{name} {ratio:.3f}", flush=True)
    return ratios


def is_undecided(ratios: Sequence[float]) -> bool:
    """Return whether the median is within two standard errors of the limit."""
    return len(ratios) > 1 and abs(median(ratios) - MAX_CPU_RATIO) < 2 * stdev(ratios) / len(ratios) ** 0.5


def cpu_per_operation(row: Row, server: Server) -> float:
    meter = Meter(server.pid)
    operations = row.run(server, row.total).ops
    return meter.stop() / operations


def run_setting(commands: Commands, setting: Setting) -> Iterable[tuple[str, float]]:
    with prepared(commands, setting) as servers, ThreadPoolExecutor() as pool:
        for row in setting.rows:
            order = random.sample(list(servers), len(servers))  # Neither version may always start first.
            runs = {name: pool.submit(cpu_per_operation, row, servers[name]) for name in order}
            yield row.name, runs["ours"].result() / runs["before"].result()


def options() -> argparse.Namespace:
    names = [setting.name for setting in SETTINGS]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "before", type=shlex.split, help="Command of the earlier version, such as ../earlier/.venv/bin/pyetcd."
    )
    parser.add_argument("--ours", type=shlex.split, default=command_under_test())
    parser.add_argument("--only", nargs="+", choices=names, default=names, metavar="NAME", help=", ".join(names))
    parser.add_argument("--runs", type=int, default=5)
    return parser.parse_args()


def main() -> int:
    """Return 1 if the median CPU ratio of a workload is above the limit."""
    chosen = options()
    commands, ratios = {"before": chosen.before, "ours": chosen.ours}, {}
    for setting in SETTINGS:
        if setting.name in chosen.only:
            ratios |= repeat(partial(run_setting, commands, setting), chosen.runs)
    rows = [
        [name, f"{median(each):.3f}", f"{min(each):.3f} to {max(each):.3f}", str(len(each))]
        for name, each in ratios.items()
    ]
    print(table.grid(("Workload", "Median CPU ratio (new / old)", "Range", "Runs"), rows))
    return int(any(median(each) > MAX_CPU_RATIO for each in ratios.values()))


if __name__ == "__main__":
    sys.exit(main())
