"""Back up a three-member cluster while injecting faults into the process, cluster, network, clock and archive.

usage: python -m tests.backup.faults [--seeds 20] [--first 1]

The seed selects the etcd version, the kind of archive and the events. invariants.py defines what must hold. If a seed
fails, its directory and archive are kept.
"""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
import time
import traceback
from contextlib import ExitStack
from pathlib import Path

from tests.backup.faults.environment import FaultEnvironment
from tests.backup.faults.events import (
    ANYWHERE,
    OF_BUCKETS,
    certificates_rotated,
    clock_moved,
    file_corrupted,
    source_restored,
)
from tests.backup.faults.invariants import check_invariants

EVENTS = 2
"""The number of random events. Every seed also corrupts a file and moves the clock, and odd seeds restore twice."""


def run(seed: int, folder: Path) -> str:
    with ExitStack() as stack:
        world = FaultEnvironment(seed, folder, stack)
        events = world.random.sample(ANYWHERE + OF_BUCKETS * bool(world.bucket), EVENTS)
        events += [file_corrupted, clock_moved, *[certificates_rotated] * bool(world.tls)]
        events += [source_restored] * (seed % 2 * 2)
        world.random.shuffle(events)
        print(f"seed {seed}: {world}: {', '.join(each.__name__ for each in events)}", flush=True)
        for event in events:
            world.load.write_more(20)
            event(world)
        return check_invariants(world)


def passes(seed: int) -> bool:
    folder, started = Path(tempfile.mkdtemp(prefix=f"backup-{seed}-")), time.monotonic()
    try:
        print(f"seed {seed}: {run(seed, folder)}, {time.monotonic() - started:.0f} s", flush=True)
    except Exception:
        print(f"seed {seed}: FAILED in {folder}\n{traceback.format_exc()}", flush=True)
        return False
    shutil.rmtree(folder, ignore_errors=True)
    return True


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=20)
    parser.add_argument("--first", type=int, default=1)
    given = parser.parse_args()
    passed = sum(map(passes, range(given.first, given.first + given.seeds)))
    print(f"{passed} of {given.seeds} seeds passed")
    return int(passed < given.seeds)


if __name__ == "__main__":
    sys.exit(main())
