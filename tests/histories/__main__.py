"""Migrate generated clusters of old etcd releases with every method (``make histories``)."""

import argparse
import shutil
import sys
import tempfile
import traceback
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path

from tests.histories.methods import METHODS, migrate_history


def passes(methods, seed):
    folder = Path(tempfile.mkdtemp(prefix=f"history-{seed}-"))
    try:
        told, outcomes = migrate_history(seed, folder, methods)
    except Exception:
        print(f"seed {seed} failed, and its files are in {folder}:\n{traceback.format_exc()}", flush=True)
        return False
    shutil.rmtree(folder)
    print(f"seed {seed}: {', '.join(told)}\n  {', '.join(map(' '.join, outcomes.items()))}", flush=True)
    return True


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=1, help="First seed.")
    parser.add_argument("--seeds", type=int, default=30, help="Number of histories.")
    parser.add_argument("--jobs", type=int, default=3, help="Number of histories that run at the same time.")
    parser.add_argument("--only", action="append", choices=[each.__name__ for each in METHODS], help="Run this method.")
    args = parser.parse_args()
    methods = [each for each in METHODS if not args.only or each.__name__ in args.only]
    with ProcessPoolExecutor(args.jobs) as pool:
        results = list(pool.map(partial(passes, methods), range(args.first, args.first + args.seeds)))
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
