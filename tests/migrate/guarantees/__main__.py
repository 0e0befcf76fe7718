"""Check that clients keep etcd's guarantees across cutovers, rollbacks and exports, with random workloads and faults.

A seed and a scenario determine the steps of a run, but not the timing of its processes. A failed run keeps its logs.
"""

from __future__ import annotations

import argparse
import multiprocessing
import sys
from collections import Counter
from concurrent.futures import ProcessPoolExecutor, as_completed

from tests import fast_start
from tests.migrate.guarantees.plan import SCENARIOS, generate
from tests.migrate.guarantees.run import run_in_temporary_directory
from tests.migrate.guarantees.switch_steps import LEFT_LOCKSTEP

REPRESENTATIVE_RUNS = 100


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.migrate.guarantees", description=__doc__)
    parser.add_argument("--seeds", type=int, default=20, help="Run this many seeds (default: 20).")
    parser.add_argument("--first", type=int, default=1, help="Start with this seed (default: 1).")
    parser.add_argument("--jobs", type=int, default=1, help="Run this many seeds at the same time (default: 1).")
    parser.add_argument(
        "--upstream", action="store_true", help="Use three upstream etcd members instead of each in-process server."
    )
    parser.add_argument(
        "--scenarios",
        nargs="+",
        choices=SCENARIOS,
        default=SCENARIOS,
        help="Use these scenarios in turn (default: all).",
    )
    return parser.parse_args()


def main() -> int:
    args = options()
    seeds = range(args.first, args.first + args.seeds)
    plans = [generate(seed, args.scenarios[seed % len(args.scenarios)], upstream=args.upstream) for seed in seeds]
    reached: Counter[str] = Counter()
    failed = []
    pool = ProcessPoolExecutor(args.jobs, multiprocessing.get_context("spawn"), fast_start.install)
    try:
        runs = {pool.submit(run_in_temporary_directory, plan): plan for plan in plans}
        for finished in as_completed(runs):
            plan, outcome = runs[finished], finished.result()
            print(outcome.failure or f"seed {plan.seed} ({plan.scenario}) passed", flush=True)
            reached.update(outcome.reached)
            if outcome.failure:
                failed.append(plan.seed)
    finally:
        pool.shutdown(cancel_futures=True)
    print("\nRuns  State")
    for state, count in sorted(reached.items()):
        print(f"{count:4}  {state}")
    print(f"\n{len(plans) - len(failed)} of {len(plans)} seeds passed, and {reached[LEFT_LOCKSTEP]} left lockstep.")
    if failed:
        print("Failed seeds:", *sorted(failed))
        return 1
    if len(plans) >= REPRESENTATIVE_RUNS and 2 * reached[LEFT_LOCKSTEP] < len(plans):
        print("Fewer than half of the runs left lockstep. Add a step to LOCKSTEP_BREAKERS in plan.py.")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
