"""Run random simulations, and print the first failure as a minimized script that reproduces the failure.

usage: python -m tests.simulation [--seeds 500] [--first 1] [--worlds alone voters members guarded failover]
       python -m tests.simulation --script "put a 1; crash; start"
"""

from __future__ import annotations

import argparse
import sys
from importlib.util import find_spec

from tests.simulation.failover_seeds import failover_script
from tests.simulation.member_seeds import guarded_script, members_script
from tests.simulation.seeds import find_violation, first_failure, format_failure, script
from tests.simulation.voter_seeds import voters_script

WORLDS = {
    "alone": script,
    "voters": voters_script,
    "members": members_script,
    "guarded": guarded_script,
    "failover": failover_script,
}


def main() -> str | int:
    parser = argparse.ArgumentParser(prog="python -m tests.simulation")
    parser.add_argument("--seeds", type=int, default=500, help="Run this many seeds per world (default: 500).")
    parser.add_argument("--first", type=int, default=1, help="Start with this seed (default: 1).")
    parser.add_argument(
        "--worlds", nargs="+", choices=WORLDS, default=available_worlds(), help="Run only these kinds of simulation."
    )
    parser.add_argument("--script", help="Run this script instead. See tests/simulation/script.py for the steps.")
    options = parser.parse_args()
    if options.script:
        steps = options.script.split(";")
        found = find_violation(steps)
        return format_failure(steps, found) if found else 0
    for seed in range(options.first, options.first + options.seeds):
        for world in options.worlds:
            if failure := first_failure(WORLDS[world], [seed]):
                return f"world {world}, {failure}"
    print(f"No violations in {options.seeds} seeds of each world: {', '.join(options.worlds)}")
    return 0


def available_worlds() -> list[str]:
    """Return the kinds of simulation that can run. Only ``alone``, the single node, runs without the Raft extension."""
    return list(WORLDS) if find_spec("pyetcd.consensus.raft.raftcore") else ["alone"]


if __name__ == "__main__":
    sys.exit(main())
