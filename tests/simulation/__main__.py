"""Simulated worlds by the thousand; the first that fails is printed as a short script that shows it again.

usage: python -m tests.simulation [--seeds 500] [--first 1] [--worlds alone voters members guarded failover]
       python -m tests.simulation --script "put a 1; crash; start"
"""

from __future__ import annotations

import argparse
import sys
from importlib.util import find_spec

from tests.simulation.failover_seeds import failover_script
from tests.simulation.member_seeds import guarded_script, members_script
from tests.simulation.seeds import explain, first_failure, script, violation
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
    parser.add_argument("--seeds", type=int, default=500, help="of each kind of world")
    parser.add_argument("--first", type=int, default=1)
    parser.add_argument("--worlds", nargs="+", choices=WORLDS, default=possible())
    parser.add_argument("--script")
    options = parser.parse_args()
    if options.script:
        steps = options.script.split(";")
        found = violation(steps)
        return explain(steps, found) if found else 0
    for seed in range(options.first, options.first + options.seeds):
        for world in options.worlds:
            if failure := first_failure(WORLDS[world], [seed]):
                return f"{world}, {failure}"
    print(f"{options.seeds} worlds each of {', '.join(options.worlds)}: nothing wrong")
    return 0


def possible() -> list[str]:
    """Return all kinds of worlds, or without the compiled engine the one that needs none."""
    return list(WORLDS) if find_spec("pyetcd.consensus.raft.raftcore") else ["alone"]


if __name__ == "__main__":
    sys.exit(main())
