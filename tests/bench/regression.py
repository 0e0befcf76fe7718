"""Compare the CPU time per request of this version and an earlier version, for each workload of ``make bench``.

Consecutive runs differ by 15% on a shared host. Both servers therefore run at the same time on CPU 0, with both load
generators on CPU 1, so that noise affects them equally. The absolute values are higher than for a single server, and
only their ratio is meaningful. Each run starts new servers, because two processes of the same version can differ by
several percent for as long as they live. A group gets additional runs while one of its medians is too close to the
limit for its noise, on either side.

usage: python -m tests.bench.regression COMMAND [--ours COMMAND] [--only NAME ...] [--runs N]
"""

from __future__ import annotations

import argparse
import shlex
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from statistics import median, stdev

from tests.bench import table
from tests.bench.loads import MILLION_ROWS, SETTINGS, Row
from tests.bench.side_by_side import RESULTS_DIRECTORY, Suite, sample
from tests.servers import Server, command_under_test

MAX_CPU_RATIO = 1.03
MAX_RUNS_FACTOR = 3


class ConcurrentSuite(Suite):
    """Runs both servers concurrently. ``ratios`` has the new CPU time divided by the old, for each workload and run."""

    def __init__(self, commands: dict[str, tuple[str, ...]], runs: int, scratch: Path) -> None:
        super().__init__(commands, runs, False, 0, scratch)
        self.ratios: dict[str, list[float]] = {}

    def run_row(self, row: Row, servers: dict[str, Server]) -> None:
        ratios = self.ratios.setdefault(row.name, [])
        ratios.append(ratio_of_a_run(row, servers, ours_first=bool(len(ratios) % 2)))
        print(f"{row.name} {ratios[-1]:.3f}", flush=True)

    def repeat(self, run_group: Callable[[], None], rows: Sequence[Row]) -> None:
        for done in range(MAX_RUNS_FACTOR * self.runs):
            if done >= self.runs and not any(is_undecided(self.ratios.get(row.name, [])) for row in rows):
                return
            run_group()

    def save(self) -> None:
        """Save nothing, because these results are not comparable with those in the documentation."""

    def lines(self) -> Iterator[list[str]]:
        for name, ratios in self.ratios.items():
            yield [name, f"{median(ratios):.3f}", f"{min(ratios):.3f} to {max(ratios):.3f}", str(len(ratios))]


def is_undecided(ratios: Sequence[float]) -> bool:
    """Return whether the median is within two standard errors of the limit."""
    return len(ratios) > 1 and abs(median(ratios) - MAX_CPU_RATIO) < 2 * stdev(ratios) / len(ratios) ** 0.5


def ratio_of_a_run(row: Row, servers: dict[str, Server], ours_first: bool) -> float:
    sides = sorted(servers, reverse=ours_first)
    with ThreadPoolExecutor() as pool:
        found = dict(zip(sides, pool.map(lambda side: sample(servers[side], row, row.total), sides), strict=True))
    ours, before = found["ours"]["cpu_us"], found["before"]["cpu_us"]
    assert ours and before
    return ours / before


def options() -> argparse.Namespace:
    names = [setting.name for setting in SETTINGS] + ["million"]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "before", type=shlex.split, help="Command of the earlier version, such as ../earlier/.venv/bin/pyetcd."
    )
    parser.add_argument("--ours", type=shlex.split, default=command_under_test())
    parser.add_argument("--only", nargs="+", choices=names, default=names, metavar="NAME", help=", ".join(names))
    parser.add_argument("--runs", type=int, default=5)
    return parser.parse_args()


def main() -> int:
    """Return 1 if a workload failed, or if its median CPU ratio is above the limit."""
    chosen = options()
    RESULTS_DIRECTORY.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=RESULTS_DIRECTORY) as scratch:
        suite = ConcurrentSuite(
            {"before": tuple(chosen.before), "ours": tuple(chosen.ours)}, chosen.runs, Path(scratch)
        )
        for setting in (setting for setting in SETTINGS if setting.name in chosen.only):
            suite.repeat(partial(suite.run_setting, setting), setting.rows)
        if "million" in chosen.only:
            suite.repeat(suite.run_million, MILLION_ROWS)
    print(table.grid(("Workload", "Median CPU ratio (new / old)", "Range", "Runs"), list(suite.lines())))
    return int(bool(suite.failures) or any(median(ratios) > MAX_CPU_RATIO for ratios in suite.ratios.values()))


if __name__ == "__main__":
    sys.exit(main())
