"""Measure memory and disk usage for several data set sizes, for the formula in docs/guides/sizing.md.

usage: python -m tests.bench.sizes [--official]
"""

from __future__ import annotations

import argparse
import tempfile
from pathlib import Path
from typing import NamedTuple

from tests.bench import measure
from tests.bench.tools import load
from tests.servers import UPSTREAM_ETCD, Server, command_under_test

MIB = 1 << 20
CLIENTS = 20


class DataSet(NamedTuple):
    """A data set: the number of keys, the size of each value, and the number of writes per key."""

    keys: int
    value_bytes: int
    writes: int = 1


DATA_SETS = (DataSet(100_000, 256), DataSet(500_000, 256), DataSet(100_000, 256, 10), DataSet(100_000, 4096))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--official", action="store_true", help="Measure upstream etcd instead of pyetcd.")
    command = UPSTREAM_ETCD if parser.parse_args().official else command_under_test()
    print(
        "| Keys | Value size (bytes) | Writes per key | Memory | Data directory |\n| ---: | ---: | ---: | ---: | ---: |"
    )
    for amount in DATA_SETS:
        with tempfile.TemporaryDirectory() as directory:
            memory, disk = measure_usage(Server(command, Path(directory), ["--quota-backend-bytes=8589934592"]), amount)
        print(
            f"| {amount.keys:,} | {amount.value_bytes:,} | {amount.writes} | {memory:.0f} MiB | {disk:.0f} MiB |",
            flush=True,
        )


def measure_usage(server: Server, amount: DataSet) -> tuple[float, float]:
    """Load a data set, wait until the server is idle, and return its memory and disk usage in MiB."""
    server.start()
    try:
        for _ in range(amount.writes):
            options = (
                f"--clients={CLIENTS} --conns=4 --total={amount.keys} --prefix=size/ --val-size={amount.value_bytes}"
            )
            load(server.endpoint, f"fill {options}")
        measure.settle(server.pid)
        return measure.anonymous_bytes(server.pid) / MIB, disk_usage(server.data_dir) / MIB
    finally:
        server.stop()


def disk_usage(folder: Path) -> int:
    return sum(each.stat().st_blocks * 512 for each in folder.rglob("*") if each.is_file())


if __name__ == "__main__":
    main()
