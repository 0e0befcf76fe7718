"""Run seeds of the client simulation, and print the events of the first failure.

usage: python -m tests.simulation.python_client [--seeds 200] [--first 1] [--members 1 3] [--plant BUG]
"""

import argparse
import sys
from contextlib import nullcontext

from tests.simulation.clock import Violation
from tests.simulation.python_client.planted_bugs import BUGS
from tests.simulation.python_client.world import run_seed


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.python_client")
    add = parser.add_argument
    add("--seeds", type=int, default=200, help="Run this many seeds for each cluster size (default: %(default)s).")
    add("--first", type=int, default=1, help="Start with this seed (default: %(default)s).")
    add("--members", type=int, nargs="+", choices=(1, 3), default=(1, 3), help="Use these sizes (default: both).")
    add("--plant", choices=BUGS, help="Plant this bug, to see how soon the simulation finds it.")
    options = parser.parse_args()
    with BUGS[options.plant].planted() if options.plant else nullcontext():
        for seed in range(options.first, options.first + options.seeds):
            for size in options.members:
                try:
                    run_seed(seed, size)
                except Violation as violation:
                    return "\n".join([f"Violation: {violation}", *violation.__notes__])
    print(f"No violations in {options.seeds} seeds for each cluster size: {', '.join(map(str, options.members))}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
