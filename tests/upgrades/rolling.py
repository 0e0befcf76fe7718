"""Three members go from an earlier version to this one and back, one after the other, while clients write and watch.

Whatever was acknowledged must be there, everything linearizable, every watcher told everything; and all members must
have the same history.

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

from pyetcd.conformance.stress.command import Run, traffic, verdicts
from pyetcd.conformance.stress.traffic import Load

from tests.clusters.cluster import Cluster, eventually
from tests.servers import our_command
from tests.upgrades.record import LANDED
from tests.upgrades.versions import installed

HEALTH, SNAPSHOT = "endpoint health --cluster", "snapshot save before.db"
"""As docs/guides/upgrades.md has them."""


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--from", dest="version", default=LANDED[-1], metavar="COMMIT", help="the earlier version")
    parser.add_argument("--seconds", type=float, default=10, help="of load between two members")
    parser.add_argument("--folder", type=Path, help="keep data and logs there")
    options = parser.parse_args()
    earlier = installed(options.version, engine=True)
    with tempfile.TemporaryDirectory(prefix="upgrade-") as folder:
        cluster = Cluster("ppp", options.folder or Path(folder))
        for member in cluster.members.values():
            member.command = earlier
        with cluster:
            there = roll(cluster, f"{options.version} → this version", our_command(), options.seconds)
            back = there and roll(cluster, f"this version → {options.version}", earlier, options.seconds)
    return 0 if back else 1


def roll(cluster: Cluster, title: str, command: Sequence[str], seconds: float) -> bool:
    """Every member goes on as ``command``.  Whether nothing was lost."""
    print(title, flush=True)
    endpoints = [member.endpoint for member in cluster.members.values()]
    load = Load(clients=9, pause=0.02, prefix=b"%d/" % time.time_ns(), patience=3)
    seen = traffic(endpoints, None, load, lambda: replace_all(cluster, command, seconds))
    broken = verdicts(seen)
    same = eventually(cluster.in_step)
    print(f"  {account(seen)}; HashKV equal: {same}; {broken or 'nothing lost, nothing wrong'}", flush=True)
    return not broken


def replace_all(cluster: Cluster, command: Sequence[str], seconds: float) -> None:
    """As docs/guides/upgrades.md says: followers first, the leader last, and the next one when all are healthy."""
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


def account(seen: Run) -> str:
    """What clients did, and how long the longest of them all had to wait."""
    writes = sorted(one.end for one in seen.history if one.kind == "put" and one.seen)
    gap = max(late - early for early, late in pairwise(writes))
    return f"{len(seen.history)} calls, {len(writes)} acknowledged puts, at most {gap:.2f} s between two"


if __name__ == "__main__":
    sys.exit(main())
