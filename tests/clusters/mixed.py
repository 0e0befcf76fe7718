"""Test clusters of two upstream etcd members and one pyetcd member: requests, snapshots, restarts and downgrades.

usage: python -m tests.clusters.mixed [--only 3.6]
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from pyetcd.launch.program import NotReady
from tests.clusters.cluster import RELEASES, Cluster, eventually
from tests.clusters.smoke_checks import check_all_requests, run_etcdutl, write
from tests.servers import Server, command_under_test

PYETCD = "pyetcd"
KINDS = {"3.7": "o", "3.6": "6", "3.5": "5"}
DOWNGRADE_TARGETS = {"3.7": "3.6", "3.6": "3.5"}
"""The downgrade target of each version. Version 3.5 cannot be downgraded."""
SHORT_LOG = ("--snapshot-catchup-entries=20",)
SHORT_LOGS = {"5": ("--snapshot-count=100", "--experimental-snapshot-catchup-entries=20")}
QUICK = ("--strict-reconfig-check=false",)
"""Allow membership changes without waiting several seconds for a restarted member to count as healthy."""
ENTRIES = 300
"""More entries than the shortened Raft log retains."""
CONCURRENCY = 2  # number of concurrent clusters, which are idle most of the time


class MixedCluster(Cluster):
    """Member a runs pyetcd, and members b and c run etcd ``release``. ``led_by`` is OURS or that version."""

    def __init__(self, release: str, led_by: str, folder: Path) -> None:
        self.release = release
        self.first = "a" if led_by == PYETCD else "b"
        self.behind = "c" if led_by == PYETCD else "a"
        """``first`` is the intended leader, and ``behind`` is a follower that runs the other implementation."""
        super().__init__("p" + 2 * KINDS[release], folder, QUICK)

    def _member(self, kind: str, name: str) -> Server:
        return Server(command(kind), self.folder / name)

    def lead(self) -> None:
        """Transfer leadership to the intended leader if necessary."""
        if self.leader() != self.first:
            self.move_leader(self.first)
            eventually(lambda: self.leader() == self.first)


def command(kind: str, release: str = "") -> tuple[str, ...]:
    """Return the command of a member with a short Raft log. A pyetcd member can emulate ``release``."""
    shown = (f"--compat-release={release}",) if release else ()
    return (*(RELEASES.get(kind) or command_under_test()), *shown, *SHORT_LOGS.get(kind, SHORT_LOG))


# -- steps: after each step, all members have the same keys and history ------------------------------------------------


def append(cluster: MixedCluster) -> None:
    """Send every kind of request through every member."""
    for name in cluster.members:
        check_all_requests(cluster, name)


def snapshot(cluster: MixedCluster) -> None:
    """A lagging member installs a snapshot, serves its data, applies a membership change and restarts."""
    member = cluster.members[cluster.behind]
    lease = cluster.ask(cluster.first, "lease", "grant", "1000").split()[1]
    member.kill()
    cluster.ask(cluster.first, "put", "leased", "value", f"--lease={lease}")
    write(cluster.members[cluster.first].endpoint, ENTRIES)
    cluster.start(cluster.behind)
    assert eventually(cluster.in_step)
    eventually(lambda: "applied snapshot" in member.log_text(member.log_start))
    assert "[leased]" in cluster.ask(cluster.behind, "lease", "timetolive", "--keys", lease)
    _add_and_remove_learner(cluster)
    member.kill()
    cluster.start(cluster.behind)


def _add_and_remove_learner(cluster: MixedCluster) -> None:
    """Add and remove a learner. etcd members look it up in the v2 store of the snapshot that they received."""
    new = cluster.ask(cluster.first, "member", "add", "x", "--learner", "--peer-urls=http://127.0.0.1:9").split()[1]
    cluster.settle()
    cluster.ask(cluster.behind, "member", "remove", new)
    cluster.settle()


def restart(cluster: MixedCluster) -> None:
    """Restart the members one at a time and then all together, and check the database of each etcd member."""
    for name, member in cluster.members.items():
        member.stop()
        if name != "a":
            _check_database_file(cluster, member)
        cluster.start(name)
    for member in cluster.members.values():
        member.kill()
    cluster.__enter__()


def _check_database_file(cluster: MixedCluster, member: Server) -> None:
    """Check that etcdutl computes the same hash from the database file as the running members report."""
    database = member.data_dir / "member" / "snap" / "db"
    assert run_etcdutl("snapshot", "status", str(database))
    assert run_etcdutl("hashkv", str(database)).split(", ")[0] == cluster.hash_kv("a")


def downgrade(cluster: MixedCluster) -> None:
    """Restart every member as the previous version, and wait until the leader finishes the downgrade."""
    target = DOWNGRADE_TARGETS[cluster.release]
    eventually(lambda: cluster.is_done(cluster.behind, "downgrade", "validate", target))
    cluster.ask(cluster.behind, "downgrade", "enable", target)
    for name in cluster.members:
        eventually(lambda name=name: cluster.status(name)["storageVersion"] == f"{target}.0")  # type: ignore[misc]
    for name, member in cluster.members.items():
        member.stop()
        member.command = command("p", target) if name == "a" else command(KINDS[target])
        cluster.start(name)
    cluster.lead()
    if "storageVersion" in cluster.status("a"):  # etcd 3.5 does not report this field
        eventually(lambda: not cluster.status("a")["downgradeInfo"].get("enabled"))
    for name in cluster.members:
        assert cluster.status(name)["version"].startswith(target)
    check_all_requests(cluster, cluster.behind)


STEPS: tuple[Callable[[MixedCluster], None], ...] = (append, snapshot, restart, downgrade)


def outcomes(release: str, led_by: str, folder: Path) -> Iterable[str]:
    """Yield for each step whether all members are equal after it."""
    with MixedCluster(release, led_by, folder) as cluster:
        for step in STEPS:
            if step is downgrade and release not in DOWNGRADE_TARGETS:
                yield "not supported by this version"
                continue
            began = time.monotonic()
            try:
                cluster.lead()
                step(cluster)
                assert eventually(cluster.in_step)
            except (AssertionError, NotReady) as error:
                print(f"{release} led by {led_by}, {step.__name__}: {error}", file=sys.stderr)
                yield "**failed**"
                return
            yield "equal"
            took = f"{time.monotonic() - began:.0f} s, hash {cluster.hash_kv('a')}"
            print(f"{release} led by {led_by}: {step.__name__} {took}", file=sys.stderr)


def row(pair: tuple[str, str]) -> list[str]:
    """Run all steps for one (version, leader) pair, and return its table row."""
    with tempfile.TemporaryDirectory(prefix="mixed-") as folder:
        return [*pair, *outcomes(*pair, Path(folder))]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", choices=KINDS)
    options = parser.parse_args()
    releases = [options.only] if options.only else list(KINDS)
    pairs = [(release, led_by) for release in releases for led_by in (PYETCD, release)]
    head = ("etcd version", "Leader", *(step.__name__ for step in STEPS))
    with ThreadPoolExecutor(CONCURRENCY) as pool:
        lines = [head, ["---"] * len(head), *pool.map(row, pairs)]
    table = "\n".join(f"| {' | '.join(line)} |" for line in lines)
    print(table)
    return 1 if "failed" in table else 0


if __name__ == "__main__":
    sys.exit(main())
