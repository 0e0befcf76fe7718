"""Plant each mutation in the migration process, and print how many runs the checker needs to find it.

Each mutation gets those of the 200 quick seeds whose steps can reach it, shortest first. A failure counts only if the
same seed passes without the mutation. The exit status is 1 if a mutation was missed.
"""

from __future__ import annotations

import argparse
import multiprocessing
import sys
import tempfile
from concurrent.futures import ProcessPoolExecutor, as_completed
from dataclasses import replace
from pathlib import Path

from tests import fast_start
from tests.migrate.guarantees.mutations import MUTATIONS
from tests.migrate.guarantees.plan import SCENARIOS, Plan, generate
from tests.migrate.guarantees.run import run, run_in_temporary_directory

QUICK_SEEDS = range(1, 201)


def plans_for(name: str) -> list[Plan]:
    plans = (generate(seed, SCENARIOS[seed % len(SCENARIOS)]) for seed in QUICK_SEEDS)
    return sorted(filter(MUTATIONS[name].applies, plans), key=lambda plan: (plan.has_late_requests, len(plan.steps)))


def search(name: str, max_runs: int) -> tuple[bool, str]:
    """Return whether the checker finds a mutation, and the rest of its row in the report."""
    plans = plans_for(name)[:max_runs]
    for runs, plan in enumerate(plans, 1):
        with tempfile.TemporaryDirectory(prefix="mutation-") as folder:
            problems = run(replace(plan, mutation=name), Path(folder)).problems
        if problems:
            if failure := run_in_temporary_directory(plan).failure:
                return False, f"the seed also fails without the mutation: {failure}"
            return True, f"{runs:4} {plan.seed:5}  {' '.join(problems[0].split())[:160]}"
    return False, f"{len(plans):4} {'':5}  MISSED"


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.migrate.guarantees.mutation_report", description=__doc__)
    parser.add_argument("--runs", type=int, default=8, help="Give up after this many runs (default: 8).")
    parser.add_argument("--jobs", type=int, default=3, help="Test this many mutations at once (default: 3).")
    parser.add_argument("--only", nargs="+", choices=MUTATIONS, metavar="NAME", help="Plant only these mutations.")
    options = parser.parse_args()
    names, found = options.only or list(MUTATIONS), 0
    print(f"{'mutation':33} runs  seed  violation", flush=True)
    with ProcessPoolExecutor(options.jobs, multiprocessing.get_context("spawn"), fast_start.install) as pool:
        searches = {pool.submit(search, name, options.runs): name for name in names}
        for finished in as_completed(searches):
            is_found, row = finished.result()
            print(f"{searches[finished]:33} {row}", flush=True)
            found += is_found
    print(f"Found {found} of {len(names)} mutations.")
    return int(found < len(names))


if __name__ == "__main__":
    sys.exit(main())
