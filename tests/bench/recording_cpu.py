"""Measure the CPU time that --record-dir and --access-log add to the server. Run this on an idle machine.

    python -m tests.bench.recording_cpu [--repeats N] [--scale FACTOR] [WORKLOAD...]

The workloads are those of `make bench`. The server runs on CPU 0, and the load generator on CPU 1. The CPU time
includes the server's threads. To measure the mypyc build, set PYETCD_UNDER_TEST to its command.
"""

from __future__ import annotations

import argparse
import statistics
import tempfile
from pathlib import Path

from tests.bench.loads import SETTINGS
from tests.bench.measure import Meter, machine, settle
from tests.servers import Server, command_under_test

WORKLOADS = {row.name: (setting, row) for setting in SETTINGS for row in setting.rows}
DEFAULT_WORKLOADS = ("put-1", "put-100", "txn-k8s", "range-l")
RECORDING, ACCESS_LOG = "--record-dir", "--access-log"
LOSSES = ("cannot record client traffic", "the recording ended early", "dropped access log lines")


def cpu_per_operation(workload: str, flag: str, scale: float = 1.0) -> float:
    """Run a workload once on a new server, with ``flag`` unless it is empty. Return the CPU seconds per operation."""
    setting, row = WORKLOADS[workload]
    with tempfile.TemporaryDirectory(prefix="pyetcd-bench-") as folder:
        flags = [*setting.flags, *([f"{flag}={folder}/captured"] if flag else [])]
        server = Server(command_under_test(), Path(folder), flags, cpu=0)
        setting.configure(server)
        with server:
            setting.prepare(server)
            settle(server.pid)
            meter = Meter(server.pid)
            load = row.run(server, int(row.total * scale))
            seconds = meter.stop()
            server.stop()
        if lost := [message for message in LOSSES if message in server.log_text()]:
            raise RuntimeError(f"the measurement of {workload} is invalid, because the server logged {lost[0]!r}")
    return seconds / load.ops


def added_cpu(
    workload: str, flags: tuple[str, ...] = (RECORDING,), repeats: int = 5, scale: float = 1.0
) -> tuple[float, ...]:
    """Return the median CPU seconds per operation without any of ``flags``, and then with each flag.

    The runs alternate, so that a change in the machine's speed affects all results alike.
    """
    rounds = [[cpu_per_operation(workload, flag, scale) for flag in ("", *flags)] for _ in range(repeats)]
    return tuple(map(statistics.median, zip(*rounds, strict=True)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("workloads", nargs="*", default=DEFAULT_WORKLOADS, help=f"Any of {', '.join(WORKLOADS)}.")
    parser.add_argument("--repeats", type=int, default=5, help="Runs of each configuration (default: %(default)s).")
    parser.add_argument("--scale", type=float, default=1.0, help="Factor for the number of operations (default: 1).")
    args = parser.parse_args()
    print(f"{machine()}\n\n| Workload | Added by recording | Added by the access log |")
    print("| --- | ---: | ---: |")
    for workload in args.workloads:
        plain, *others = added_cpu(workload, (RECORDING, ACCESS_LOG), args.repeats, args.scale)
        added = " | ".join(f"{each / plain - 1:.0%}" for each in others)
        print(f"| {WORKLOADS[workload][1].work} | {added} |", flush=True)


if __name__ == "__main__":
    main()
