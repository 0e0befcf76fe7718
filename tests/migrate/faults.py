"""Test a migration and its rollback with random faults in the process, its disk, the source, the network and --from.

usage: python -m tests.migrate.faults [--seeds 20] [--first 1]

Each seed runs three etcd members behind proxies, with writers and watchers, through a migration, a cutover and a
rollback. A bystander cluster is a diverged copy of the source with the same cluster ID.

At the end, no acknowledged write may be lost, and no watch event may be lost or duplicated. The two sides must have
equal keys, and the bystander must be unchanged. A failed seed keeps its directory.

The disk-full fault mounts a small file system, so it is skipped without root privileges.
"""

from __future__ import annotations

import argparse
import random
import shutil
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc
from pyetcd.migrate.control_socket import NotRunning

from tests.migrate.migration_process import Mirror, run_subcommand
from tests.migrate.proxy import Proxy
from tests.migrate.small_disk import SmallDisk
from tests.migrate.source_clusters import three_member_cluster
from tests.migrate.unrelated_clusters import start_diverged_copy
from tests.migrate.workload import Client, Watcher, Writer, until
from tests.servers import NotReady, Server
from tests.upstream_tools import TOOLS_DIRECTORY

FAULTS = 4  # in each phase
DISK_MEGABYTES = 400  # two 61 MB WAL segments during a new copy, plus the databases


class Scenario:
    """The processes of one seed, and the faults that can be injected into them."""

    def __init__(self, seed: int, folder: Path) -> None:
        self.random = random.Random(seed)
        self.members = three_member_cluster(TOOLS_DIRECTORY / "etcd", folder, election_ms=500)
        with ThreadPoolExecutor() as together:
            list(together.map(Server.start, self.members))
        self.endpoints = [member.endpoint for member in self.members]
        for n in range(20):
            self.there().txn({b"/base/%d/%d" % (n, m): b"x" * 100 for m in range(100)}, [])
        member = self.random.choice(self.members)
        self.copy = Server(member.command, folder / "copy", [*member.flags, "--force-new-cluster"])
        # the copy's revision is lower or higher than the source's
        self.bystander = start_diverged_copy(self.copy, member, self.random.choice((1, 3000)))
        self.proxies = [Proxy(endpoint) for endpoint in self.endpoints]
        self.disk = SmallDisk(folder / "disk", DISK_MEGABYTES, or_folder=True)
        self.folder = folder
        self.mirror = self.migration(*(proxy.endpoint for proxy in self.proxies))
        self.writers: list[Writer] = []
        self.watchers: list[Watcher] = []
        self.log: list[str] = []

    def migration(self, *source: str) -> Mirror:
        """Return an unstarted ``migrate start`` process with these source endpoints."""
        mirror = Mirror(source, self.folder / "mirror")
        mirror.data_dir = self.disk.path / "data"
        return mirror

    def close(self) -> None:
        for writer in self.writers:
            writer.finish()
        for watcher in self.watchers:
            watcher.finish(0)
        self.mirror.kill()
        for member in (*self.members, self.copy):
            member.kill()
        for proxy in self.proxies:
            proxy.close()
        self.disk.close()

    def there(self) -> Client:
        return Client(self.endpoints[0])

    # -- faults -----------------------------------------------------------------------------------------------------

    def inject_faults(self, *, compactions: bool) -> None:
        kinds = [self.kill_mirror, self.kill_member, self.cut_network, self.mistype, self.reroute_to_bystander]
        if compactions:
            kinds.append(self.compact)
        if self.disk.is_small:
            kinds.append(self.fill_disk)
        for kind in self.random.sample(kinds, FAULTS):
            self.log.append(kind.__name__)
            kind()
            time.sleep(self.random.uniform(0.1, 1.0))

    def kill_mirror(self) -> None:
        self.mirror.kill()
        time.sleep(self.random.uniform(0.0, 0.5))
        self.mirror.start()

    def kill_member(self) -> None:
        member = self.random.choice(self.members)
        member.kill()
        time.sleep(self.random.uniform(0.1, 1.5))
        member.start()

    def cut_network(self) -> None:
        cut = self.random.sample(self.proxies, self.random.randint(1, 3))
        for proxy in cut:
            proxy.cut()
        time.sleep(self.random.uniform(0.1, 2.0))
        for proxy in cut:
            proxy.mend()

    def fill_disk(self) -> None:
        with self.disk.full():
            time.sleep(self.random.uniform(1.0, 4.0))

    def mistype(self) -> None:
        """Check that a restart with the bystander in --from fails, and then restart with the right addresses."""
        self.mirror.kill()
        addresses = [proxy.endpoint for proxy in self.proxies]
        for n in self.random.choice(((0,), (2,), (0, 1, 2))):
            addresses[n] = self.copy.endpoint
        mistyped = self.migration(*addresses)
        mistyped.client_port = self.mirror.client_port
        try:
            mistyped.start()
        except NotReady as refused:
            assert "exited with 1" in str(refused), refused
        else:
            mistyped.kill()
            raise AssertionError(f"the migration started with the address of another cluster: {addresses}")
        self.mirror.start()

    def reroute_to_bystander(self) -> None:
        """Temporarily route some of the source's addresses to the bystander, as a DNS or routing change would."""
        led = self.random.sample(range(3), self.random.randint(1, 3))
        for n in led:
            self.proxies[n].lead(self.copy.endpoint)
        time.sleep(self.random.uniform(0.5, 3.0))
        for n in led:
            self.proxies[n].lead(self.endpoints[n])

    def compact(self) -> None:
        client = self.there()
        client.compact(client.revision() - self.random.randrange(50))

    # -- steps ------------------------------------------------------------------------------------------------------

    def command(self, name: str, *arguments: str) -> dict[str, Any]:
        """Retry a subcommand until it succeeds, and return its output."""
        deadline = time.monotonic() + 90
        while True:
            outcome = run_subcommand(name, self.mirror.data_dir, *arguments, check=False)
            if outcome["exit_status"] == 0:
                return outcome
            self.log.append(f"{name}: {outcome['stderr'].strip()[-160:]}")
            if time.monotonic() > deadline:
                raise AssertionError(f"{name} kept failing: {outcome}")
            time.sleep(0.5)

    def killed_cutover(self, *arguments: str) -> None:
        """Start a cutover, kill the migration process, and restart it."""
        with ThreadPoolExecutor() as beside:
            beside.submit(run_subcommand, "cutover", self.mirror.data_dir, *arguments, check=False)
            time.sleep(self.random.uniform(0.3, 0.9))
            self.mirror.kill()
        self.mirror.start()

    def state(self) -> str:
        try:
            return str(self.mirror.status()["state"])
        except NotRunning:
            return ""


def run(seed: int, folder: Path) -> str:
    world = Scenario(seed, folder)
    try:
        return run_scenario(world)
    except BaseException:
        print("\n".join(world.log))
        raise
    finally:
        world.close()


def run_scenario(world: Scenario) -> str:
    there = world.there()
    start = there.revision() + 1
    places = [*world.endpoints, world.mirror.endpoint]
    ttl = world.random.choice((4, 60))  # short leases expire in the old cluster while it is unreachable
    world.writers = [Writer(f"w{n}", *places[n:], *places[:n], seed=n, pause=0.01, ttl=ttl) for n in range(3)]
    watcher, steady = Watcher(world.endpoints[0], start), Watcher(world.endpoints[1], start)
    world.watchers = [watcher, steady]
    for thread in (*world.writers, *world.watchers):
        thread.start()
    world.mirror.start()
    world.inject_faults(compactions=False)
    world.command("verify")
    if world.random.random() < 0.5:
        world.killed_cutover("--fence", "auth")
        assert until(lambda: world.state() in ("following", "reversing"))
    if world.state() == "following":
        world.command("verify")
        world.command("cutover", "--fence", "auth", "--max-lag-seconds", "10")
    watcher.move(world.mirror.endpoint)
    world.log.append("switched")
    switched = Client(world.mirror.endpoint).revision()
    world.inject_faults(compactions=False)
    assert until(lambda: Client(world.mirror.endpoint).revision() > switched + 100)
    assert until(lambda: world.mirror.status()["reverse"]["lag_revisions"] < 200, 180), world.mirror.status()
    back = world.command("rollback")
    world.log.append("rolled back")
    assert until(lambda: world.state() == "following", 60)
    world.inject_faults(compactions=True)
    for writer in world.writers:
        writer.finish()
    return check_results(world, watcher, steady, back["lockstep"])


def check_results(world: Scenario, watcher: Watcher, steady: Watcher, lockstep: bool) -> str:
    there, here = world.there(), Client(world.mirror.endpoint)
    last = settled(there)
    answer = there.get_all(last)
    assert until(lambda: mirrored(world, last), 60), world.mirror.status()
    assert here.get_all(last).kvs == answer.kvs, "the mirror differs from the source"
    world.bystander.check()
    lost = [writer.lost(answer) for writer in world.writers]
    assert lost == [[], [], []], f"acknowledged writes were lost: {lost}"
    if lockstep:
        assert not watcher.problem, watcher.problem
        seen, expected = watcher.finish(last), steady.finish(last)
        assert seen == expected, f"{len(seen)} events instead of {len(expected)}"
    acknowledged = sum(writer.acknowledged for writer in world.writers)
    return (
        f"{acknowledged} writes, revision {last}, {'lockstep' if lockstep else 'copied again'}, {len(world.log)} events"
    )


def settled(client: Client) -> int:
    """Wait until the last short lease has expired, and return the revision."""
    last = 0
    while last != (now := client.revision()):
        last = now
        time.sleep(6)
    return last


def mirrored(world: Scenario, revision: int) -> bool:
    try:
        return world.mirror.has(revision)
    except (grpc.RpcError, OSError):
        return False


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=20)
    parser.add_argument("--first", type=int, default=1)
    args = parser.parse_args()
    failed = []
    for seed in range(args.first, args.first + args.seeds):
        folder = Path(tempfile.mkdtemp(prefix=f"migrate-{seed}-"))
        begun = time.monotonic()
        try:
            text = run(seed, folder)
        except Exception as error:
            failed.append(seed)
            print(f"seed {seed}: FAILED in {folder}: {error!r}"[:1500], flush=True)
            continue
        shutil.rmtree(folder, ignore_errors=True)
        print(f"seed {seed}: {text}, {time.monotonic() - begun:.0f} s", flush=True)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
