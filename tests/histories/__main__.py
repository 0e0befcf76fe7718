"""Migrate generated clusters of old etcd releases with every method (``make histories``)."""

import argparse
import sys
from concurrent.futures import ProcessPoolExecutor
from functools import partial

from tests.histories.methods import METHODS, passes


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
