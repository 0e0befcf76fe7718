"""Compare pyetcd with etcd and other peers. docs/concepts/benchmarks.md describes the method.

Without --only and --reference, the command rewrites every figure of that page. It includes the mypyc build if
`make compiled` has built the current source.
"""

import argparse
import json
import shlex
import subprocess
from importlib import metadata
from pathlib import Path

from pyetcd.cli.build_info import find_commit
from tests.bench import clusters, everyday, failover, large_database, million_keys, page, side_by_side, table
from tests.bench.interfaces.timing import interfaces
from tests.bench.measure import machine
from tests.bench.rounds import COMPILED, OURS, REFERENCE
from tests.doc_pages import DOCS
from tests.servers import UPSTREAM_ETCD, command_under_test
from tools import build_mypyc

PUBLISHED = {
    "requests": side_by_side.requests,
    "history": everyday.history,
    "million": million_keys.million,
    "cluster": clusters.requests,
    "failover": failover.outages,
    "interfaces": interfaces,
}
GROUPS = PUBLISHED | {
    "other-requests": side_by_side.other_requests,
    "stalls": million_keys.stalls,
    "learner": clusters.learner,
    "large": large_database.large,
}
RESULTS = side_by_side.RESULTS_DIRECTORY / "results.json"


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.bench", description=__doc__)
    parser.add_argument("--only", nargs="+", choices=GROUPS, help="Run these groups. The page omits the last four.")
    parser.add_argument("--rounds", type=int, default=9, help="Run short workloads this often (default: 9).")
    parser.add_argument(
        "--reference", type=shlex.split, help="Start this command instead of etcd, such as an old pyetcd."
    )
    parser.add_argument("--save", type=Path, default=RESULTS, help="Save all samples in this file.")
    parser.add_argument("--compare", type=Path, help="Report whether the run agrees with these saved samples.")
    return parser.parse_args()


def main() -> None:
    options = parse_options()
    earlier = options.compare and json.loads(options.compare.read_text())
    commands = {REFERENCE: options.reference or UPSTREAM_ETCD, OURS: command_under_test()}
    if build_mypyc.is_current():
        commands[COMPILED] = (str(build_mypyc.SERVER),)
    commit = find_commit()[:8] or metadata.version("pyetcd-server")
    options.save.parent.mkdir(parents=True, exist_ok=True)
    results = {}
    for group in options.only or PUBLISHED:
        rows = results[group] = {}
        for title, samples in GROUPS[group](commands, options.rounds):
            rows[title] = samples
            options.save.write_text(json.dumps(results))
            print(f"  {title}: {table.verdict(table.ratios(samples).get(OURS))}", flush=True)
        print(f"\n{page.group_table(group, rows)}", flush=True)
    if earlier:
        print(page.agreement(earlier, results))
    if not (options.only or options.reference):
        etcd = subprocess.check_output([*UPSTREAM_ETCD, "--version"], text=True).split()[2]
        versions = f"Servers: etcd {etcd} and pyetcd {commit}. Machine: {machine()}. Rounds: {options.rounds}."
        page.publish(versions, results, DOCS / "concepts/benchmarks.md")


if __name__ == "__main__":
    main()
