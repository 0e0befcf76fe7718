"""Test a rolling upgrade of three members from an earlier version, and its rollback, while clients write and watch.

No acknowledged write may be lost, the operations must be linearizable, and watchers must receive every event. All
members must have the same revision history.

usage: python -m tests.upgrades.rolling [--from COMMIT] [--seconds 10] [--folder DIR]
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

from pyetcd.conformance.stress.recorded_run import Run, run_workload
from pyetcd.conformance.stress.violations import find_violations
from pyetcd.conformance.stress.workload import WorkloadConfig

from tests.clusters.cluster import Cluster, eventually
from tests.servers import command_under_test
from tests.upgrades.record import RECORDED_COMMITS
from tests.upgrades.versions import installed

HEALTH, SNAPSHOT = "endpoint health --cluster", "snapshot save before.db"
"""The etcdctl commands from docs/guides/upgrades.md."""


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "--from", dest="version", default=RECORDED_COMMITS[-1], metavar="COMMIT", help="Commit to upgrade from."
    )
    parser.add_argument("--seconds", type=float, default=10, help="Seconds of load between two restarts (default: 10).")
    parser.add_argument("--folder", type=Path, help="Keep the data and logs in this directory.")
    options = parser.parse_args()
    earlier = installed(options.version, engine=True)
    with tempfile.TemporaryDirectory(prefix="upgrade-") as folder:
        cluster = Cluster("ppp", options.folder or Path(folder))
        for member in cluster.members.values():
            member.command = earlier
        with cluster:
            there = roll(cluster, f"{options.version} → this version", command_under_test(), options.seconds)
            back = there and roll(cluster, f"this version → {options.version}", earlier, options.seconds)
    return 0 if back else 1


def roll(cluster: Cluster, title: str, command: Sequence[str], seconds: float) -> bool:
    """Restart every member with ``command`` under load. Return whether all guarantees held."""
    print(title, flush=True)
    endpoints = [member.endpoint for member in cluster.members.values()]
    load = WorkloadConfig(clients=9, pause=0.02, prefix=b"%d/" % time.time_ns(), timeout=3)
    seen = run_workload(endpoints, None, load, lambda: replace_all(cluster, command, seconds))
    broken = find_violations(seen)
    same = eventually(cluster.in_step)
    print(f"  {summarize(seen)}; HashKV equal: {same}; {broken or 'no violations'}", flush=True)
    return not broken


def replace_all(cluster: Cluster, command: Sequence[str], seconds: float) -> None:
    """Restart the members as docs/guides/upgrades.md describes: one at a time with health checks, the leader last."""
    time.sleep(seconds)
    leader = cluster.leader()
    cluster.ask(leader, *HEALTH.split())
    cluster.ask(leader, *SNAPSHOT.replace("before.db", str(cluster.folder / "before.db")).split())
    for name in sorted(cluster.members, key=lambda name: (name == leader, name)):
        begun = time.monotonic()
        member = cluster.members[name]
        member.stop()
        member.command = tuple(command)
        member.start()
        cluster.ask(name, *HEALTH.split())
        print(f"  {name}{' (the leader)' if name == leader else ''}: {time.monotonic() - begun:.1f} s", flush=True)
        time.sleep(seconds)


def summarize(seen: Run) -> str:
    """Summarize the clients' requests and the longest gap between acknowledged writes."""
    writes = sorted(one.end for one in seen.history if one.kind == "put" and one.result)
    gap = max(late - early for early, late in pairwise(writes))
    return f"{len(seen.history)} requests, {len(writes)} acknowledged puts, longest gap between puts {gap:.2f} s"


if __name__ == "__main__":
    sys.exit(main())
