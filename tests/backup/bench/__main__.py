"""Run the backup benchmarks: ``python -m tests.backup.bench [--only PART]``."""

from __future__ import annotations

import argparse
import os
import tempfile
from functools import partial
from pathlib import Path

from tests.backup.bench.recording import Puts, burst, source_cpu, steady
from tests.backup.bench.restoring import hashes, million
from tests.backup.bench.scale import scale

WITH_PUTS = {"steady": steady, "source": source_cpu}
OTHERS = {"burst": burst, "hashes": hashes, "million": million}


def measure(part: str, puts: Puts, revisions: int) -> None:
    others = {**OTHERS, "scale": partial(scale, revisions=revisions)}
    with tempfile.TemporaryDirectory(prefix="backup-") as folder:
        for line in WITH_PUTS[part](Path(folder), puts) if part in WITH_PUTS else others[part](Path(folder)):
            print(f"{part}: {line} (load {os.getloadavg()[0]:.0f})", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", action="append", choices=[*WITH_PUTS, *OTHERS, "scale"])
    parser.add_argument("--writes", type=int, default=20_000)
    parser.add_argument("--rate", type=int, default=1000)
    parser.add_argument("--revisions", type=int, default=5_000_000, help="The size of the archive for --only scale.")
    given = parser.parse_args()
    for part in given.only or [*WITH_PUTS, *OTHERS, "scale"]:
        measure(part, Puts(given.writes, given.rate), given.revisions)


if __name__ == "__main__":
    main()
