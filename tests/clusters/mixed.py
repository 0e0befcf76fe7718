"""Official members of one release beside one of ours, through everything that may happen in a cluster's life.

usage: python -m tests.clusters.mixed [--only 3.6] [--page docs/concepts/verification.md]

``make mixed`` writes the table of docs/concepts/verification.md.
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
from tests.clusters.smoke_checks import every_call, tool, write
from tests.doc_pages import rewrite
from tests.servers import Server, our_command

OURS = "pyetcd"
KINDS = {"3.7": "o", "3.6": "6", "3.5": "5"}
BELOW = {"3.7": "3.6", "3.6": "3.5"}
"""Where a release can be taken down to: 3.5 cannot."""
SHORT_LOG = ("--snapshot-catchup-entries=20",)
SHORT_LOGS = {"5": ("--snapshot-count=100", "--experimental-snapshot-catchup-entries=20")}
QUICK = ("--strict-reconfig-check=false",)
"""Neither passwords nor members that came back a moment ago take seconds."""
ENTRIES = 300
"""More than a short log holds."""
AT_ONCE = 2  # clusters; most of the time they wait
PAGE = Path("docs/concepts/verification.md")


class MixedCluster(Cluster):
    """Member a is ours, b and c are official ones of ``release``; ``led_by`` OURS or the release."""

    def __init__(self, release: str, led_by: str, folder: Path) -> None:
        self.release = release
        self.first = "a" if led_by == OURS else "b"
        self.behind = "c" if led_by == OURS else "a"
        """Who leads, and who is fed by it."""
        super().__init__("p" + 2 * KINDS[release], folder, QUICK)

    def _member(self, kind: str, name: str) -> Server:
        return Server(command(kind), self.folder / name)

    def lead(self) -> None:
        """Whoever led before."""
        if self.leader() != self.first:
            self.move_leader(self.first)
            eventually(lambda: self.leader() == self.first)


def command(kind: str, release: str = "") -> tuple[str, ...]:
    """Of a member with a short log; one of ours may show another ``release``."""
    shown = (f"--compat-release={release}",) if release else ()
    return (*(RELEASES.get(kind) or our_command()), *shown, *SHORT_LOGS.get(kind, SHORT_LOG))


# -- steps: after each all members have the same keys and history -----------------------------------------------------


def append(cluster: MixedCluster) -> None:
    """Every member takes every call."""
    for name in cluster.members:
        every_call(cluster, name)


def snapshot(cluster: MixedCluster) -> None:
    """A member that missed too much gets the state, can use and keep it, and goes on with the membership in it."""
    member = cluster.members[cluster.behind]
    lease = cluster.ask(cluster.first, "lease", "grant", "1000").split()[1]
    member.kill()
    cluster.ask(cluster.first, "put", "leased", "value", f"--lease={lease}")
    write(cluster.members[cluster.first].endpoint, ENTRIES)
    member.start()
    assert eventually(cluster.in_step)
    assert "applied snapshot" in member.log_text(member.log_start)
    assert "[leased]" in cluster.ask(cluster.behind, "lease", "timetolive", "--keys", lease)
    _come_and_go(cluster)
    member.kill()
    member.start()


def _come_and_go(cluster: MixedCluster) -> None:
    """A learner is added and removed: official members look for it in the v2 store they were sent."""
    new = cluster.ask(cluster.first, "member", "add", "x", "--learner", "--peer-urls=http://127.0.0.1:9").split()[1]
    cluster.ask(cluster.behind, "member", "remove", new)


def restart(cluster: MixedCluster) -> None:
    """One after the other, and all at once; the file of an official member is in order."""
    for name, member in cluster.members.items():
        member.stop()
        if name != "a":
            _judge_file(cluster, member)
        member.start()
    for member in cluster.members.values():
        member.kill()
    cluster.__enter__()


def _judge_file(cluster: MixedCluster, member: Server) -> None:
    """What etcdutl says of the keys on disk is what the members say."""
    database = member.data_dir / "member" / "snap" / "db"
    assert tool("snapshot", "status", str(database))
    assert tool("hashkv", str(database)).split(", ")[0] == cluster.hash_kv("a")


def downgrade(cluster: MixedCluster) -> None:
    """Every member comes back as the release before, ours with --compat-release; then the leader ends it."""
    target = BELOW[cluster.release]
    eventually(lambda: cluster.is_done(cluster.behind, "downgrade", "validate", target))
    cluster.ask(cluster.behind, "downgrade", "enable", target)
    for name in cluster.members:
        eventually(lambda name=name: cluster.status(name)["storageVersion"] == f"{target}.0")  # type: ignore[misc]
    for name, member in cluster.members.items():
        member.stop()
        member.command = command("p", target) if name == "a" else command(KINDS[target])
        member.start()
    cluster.lead()
    if "storageVersion" in cluster.status("a"):  # 3.5 does not tell
        eventually(lambda: not cluster.status("a")["downgradeInfo"].get("enabled"))
    for name in cluster.members:
        assert cluster.status(name)["version"].startswith(target)
    every_call(cluster, cluster.behind)


STEPS: tuple[Callable[[MixedCluster], None], ...] = (append, snapshot, restart, downgrade)


def outcomes(release: str, led_by: str, folder: Path) -> Iterable[str]:
    """Yield for each step whether all members are equal after it."""
    with MixedCluster(release, led_by, folder) as cluster:
        for step in STEPS:
            if step is downgrade and release not in BELOW:
                yield "not in this release"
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
    """Of the table."""
    with tempfile.TemporaryDirectory(prefix="mixed-") as folder:
        return [*pair, *outcomes(*pair, Path(folder))]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", choices=KINDS)
    parser.add_argument("--page", type=Path, default=PAGE)
    options = parser.parse_args()
    releases = [options.only] if options.only else list(KINDS)
    pairs = [(release, led_by) for release in releases for led_by in (OURS, release)]
    head = ("official members", "led by", *(step.__name__ for step in STEPS))
    with ThreadPoolExecutor(AT_ONCE) as pool:
        lines = [head, ["---"] * len(head), *pool.map(row, pairs)]
    table = "\n".join(f"| {' | '.join(line)} |" for line in lines)
    print(table)
    if not options.only:
        rewrite(options.page, "make mixed", table)
    return 1 if "failed" in table else 0


if __name__ == "__main__":
    sys.exit(main())
