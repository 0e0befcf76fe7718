"""Plant each mutation, and print how many seeds the simulation needs to find it.

Every mutation gets the same random scripts in the same order.  A violation counts only if the same seed passes without
the mutation.  The exit status is 1 if a mutation was missed.
"""

from __future__ import annotations

import argparse
import gc
import sys
import time
from collections.abc import Iterable
from functools import cache

from tests.simulation.clock import Violation
from tests.simulation.mutations import MUTATIONS, planted
from tests.simulation.seeds import find_violation
from tests.simulation.swarm import swarm_script


def first_detection(name: str, seeds: Iterable[int]) -> tuple[int, Violation] | None:
    """Return the first seed whose simulation fails with this mutation, and the violation."""
    for seed in seeds:
        with planted(name):
            found = find_violation(swarm_script(seed))
        if found:
            return seed, found
    return None


@cache
def unmutated_violation(seed: int) -> Violation | None:
    return find_violation(swarm_script(seed))


def main() -> int | str:
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.mutation_report", description=__doc__)
    parser.add_argument("--seeds", type=int, default=200, help="Give up after this many seeds (default: 200).")
    parser.add_argument("--first", type=int, default=1, help="Start with this seed (default: 1).")
    parser.add_argument("--only", nargs="+", choices=MUTATIONS, metavar="NAME", help="Plant only these mutations.")
    options = parser.parse_args()
    gc.freeze()
    gc.set_threshold(50_000)
    names, found, started = options.only or list(MUTATIONS), 0, time.process_time()
    print(f"{'mutation':34} {'seeds':>6} {'CPU s':>6}  violation")
    for name in names:
        mutation_started = time.process_time()
        detection = first_detection(name, range(options.first, options.first + options.seeds))
        seeds, text = f">{options.seeds}", "MISSED"
        if detection is not None:
            seed, text = detection[0], " ".join(str(detection[1]).split())
            if baseline_violation := unmutated_violation(seed):
                return f"seed {seed} fails without any mutation: {baseline_violation}"
            seeds, found = str(seed - options.first + 1), found + 1
        print(f"{name:34} {seeds:>6} {time.process_time() - mutation_started:6.1f}  {text[:70]}", flush=True)
    print(f"Found {found} of {len(names)} mutations in {time.process_time() - started:.0f} CPU seconds.")
    return int(found < len(names))


if __name__ == "__main__":
    sys.exit(main())
