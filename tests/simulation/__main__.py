"""Run random simulations, and print the first failure as a minimized script that reproduces the failure.

usage: python -m tests.simulation [--seeds 500] [--first 1] [--cpu-seconds 30] [--worlds swarm voters]
       python -m tests.simulation --script "put a 1; crash; start"
"""

from __future__ import annotations

import argparse
import gc
import sys
import time
from collections import Counter
from importlib.util import find_spec
from math import inf

from tests.simulation.activities import Overlaps, format_overlaps
from tests.simulation.seeds import SHRINK_SECONDS, find_violation, format_failure, shrink
from tests.simulation.swarm import failover_script, guarded_script, members_script, single_node_script, swarm_script
from tests.simulation.voter_seeds import voters_script

WORLDS = {
    "swarm": swarm_script,
    "alone": single_node_script,
    "members": members_script,
    "guarded": guarded_script,
    "failover": failover_script,
    "voters": voters_script,
}


def main() -> str | int:
    options = _parser().parse_args()
    if options.script:
        steps = options.script.split(";")
        found = find_violation(steps)
        return format_failure(steps, found) if found else 0
    gc.freeze()
    gc.set_threshold(50_000)
    overlaps: Overlaps = Counter()
    count, limit = 0, 500 if options.seeds == options.cpu_seconds == inf else options.seeds
    while count < limit and time.process_time() < options.cpu_seconds:
        seed, count = options.first + count, count + 1
        for world in options.worlds:
            if found := find_violation(steps := WORLDS[world](seed), overlaps):
                spent = time.process_time()
                print(f"Violation in seed {seed} after {spent:.1f} CPU seconds: {str(found)[:200]}", flush=True)
                steps = shrink(steps, min(options.shrink_seconds, options.cpu_seconds - spent))
                return f"world {world}, seed {seed}: {format_failure(steps, find_violation(steps) or found)}"
    if overlaps:
        print(format_overlaps(overlaps))
    print(f"No violations in {count} seeds of each world: {', '.join(options.worlds)}")
    return 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.simulation")
    add = parser.add_argument
    add("--seeds", type=int, default=inf, help="Run this many seeds per world (default: 500 without --cpu-seconds).")
    add("--first", type=int, default=1, help="Start with this seed (default: 1).")
    add("--cpu-seconds", type=float, default=inf, help="Start no seed after this many CPU seconds (default: no limit).")
    add(
        "--shrink-seconds",
        type=float,
        default=SHRINK_SECONDS,
        help="Minimize a failing script for at most this many CPU seconds (default: %(default)g).",
    )
    add(
        "--worlds",
        nargs="+",
        choices=WORLDS,
        default=["swarm" if find_spec("pyetcd.consensus.raft.raftcore") else "alone"],
        help="Run these kinds of simulation (default: swarm, or alone without the Raft extension). "
        "voters runs bare Raft cores. The other kinds are subsets of swarm.",
    )
    add("--script", help="Run this script instead. See tests/simulation/script.py for the steps.")
    return parser


if __name__ == "__main__":
    sys.exit(main())
