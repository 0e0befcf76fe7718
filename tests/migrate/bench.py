"""Benchmark a migration and rollback under load: copy rate compared with make-mirror, write pauses and lost writes.

usage: python -m tests.migrate.bench [--keys 300000] [--fence auth]
"""

from __future__ import annotations

import argparse
import subprocess
import tempfile
import time
from pathlib import Path

from tests.migrate.migration_process import Mirror, run_subcommand, upstream_server
from tests.migrate.workload import Client, Writer, until
from tests.servers import Server
from tests.upstream_tools import TOOLS_DIRECTORY

TXN = 120  # keys per transaction
MAKE_MIRROR_SECONDS = 10
WRITERS, PAUSE = 12, 0.02  # about 500 writes per second, if the machine is fast enough


def fill(client: Client, keys: int) -> None:
    """Write keys with 256-byte values, as in a small Kubernetes cluster."""
    for start in range(0, keys, TXN):
        names = range(start, min(start + TXN, keys))
        client.txn({b"/registry/pods/%07d" % n: b"v" * 256 for n in names}, [])


def make_mirror_rate(source: Server, folder: Path) -> float:
    """Return the keys per second that ``etcdctl make-mirror`` copies to an empty etcd server."""
    target = upstream_server(folder)
    target.start()
    mirror = subprocess.Popen(
        [str(TOOLS_DIRECTORY / "etcdctl"), "--endpoints", source.endpoint, "make-mirror", target.endpoint],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
    time.sleep(MAKE_MIRROR_SECONDS)
    copied = Client(target.endpoint).revision()
    mirror.kill()
    mirror.wait()
    target.kill()
    return copied / MAKE_MIRROR_SECONDS


def copy_rate(source: Server, folder: Path, keys: int, *flags: str) -> float:
    """Return the keys copied per second, from starting the command until the mirror serves all keys."""
    mirror = Mirror([source.endpoint], folder, *flags)
    last = Client(source.endpoint).revision()
    begun = time.monotonic()
    mirror.start(timeout=300)
    assert until(lambda: mirror.has(last), 300)
    took = time.monotonic() - begun
    mirror.kill()
    return keys / took


def migrate_and_roll_back(source: Server, folder: Path, fence: str) -> None:
    mirror = Mirror([source.endpoint], folder)
    writers = [Writer(f"w{n}", source.endpoint, mirror.endpoint, seed=n, pause=PAUSE) for n in range(WRITERS)]
    for writer in writers:
        writer.start()
    mirror.start(timeout=300)
    assert until(lambda: mirror.status().get("lag_revisions", 1000) < 100, 120)
    begun = time.monotonic()
    outcome = run_subcommand("verify", mirror.data_dir)
    print(f"verify: {outcome['keys']['compared']} keys in {time.monotonic() - begun:.1f} s, passed {outcome['passed']}")
    before = sum(writer.acknowledged for writer in writers)
    time.sleep(3)
    print(f"load: {(sum(writer.acknowledged for writer in writers) - before) / 3:.0f} acknowledged writes/s")
    report = run_subcommand("cutover", mirror.data_dir, "--fence", fence)
    print(f"cutover: pause {report['pause_ms']} ms, hash {(report.get('hash_after') or report['hash'])['equal']}")
    time.sleep(4)
    before, begun = sum(writer.acknowledged for writer in writers), time.monotonic()
    time.sleep(3)
    rate = (sum(writer.acknowledged for writer in writers) - before) / (time.monotonic() - begun)
    print(f"load: {rate:.0f} acknowledged writes/s, reverse replication: {mirror.status()['reverse']}")
    report = run_subcommand("rollback", mirror.data_dir)
    print(f"rollback: pause {report['pause_ms']} ms, lockstep {report['lockstep']}")
    time.sleep(2)
    for writer in writers:
        writer.finish()
    client = Client(source.endpoint)
    last = client.revision()
    answer = client.get_all(last)
    lost = sum(len(writer.lost(answer)) for writer in writers)
    assert until(lambda: mirror.has(last), 60)
    same = Client(mirror.endpoint).get_all(last).kvs == answer.kvs
    print(f"writers: {sum(writer.acknowledged for writer in writers)} acknowledged, {lost} lost; data equal: {same}")
    mirror.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=300_000)
    parser.add_argument("--fence", default="auth")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="migrate-bench-") as name:
        folder = Path(name)
        # etcd's default cost, which matters because the fence adds a user
        source = upstream_server(folder / "source", "--bcrypt-cost=10")
        source.start()
        try:
            fill(Client(source.endpoint), args.keys)
            slow = make_mirror_rate(source, folder / "make-mirror")
            print(f"make-mirror: {slow:.0f} keys/s")
            for way in ("snapshot", "range"):
                rate = copy_rate(source, folder / way, args.keys, f"--copy={way}")
                print(f"{way} copy, until the mirror serves all keys: {rate:.0f} keys/s, {rate / slow:.0f}x")
            migrate_and_roll_back(source, folder / "mirror", args.fence)
        finally:
            source.kill()


if __name__ == "__main__":
    main()
