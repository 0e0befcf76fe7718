"""``python -m tests.bench.database_usage``: the cost of ``pyetcd du``, and the error of its estimates on etcd."""

import argparse
import json
import random
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.mvcc.key_value_codec import encode_first_version
from pyetcd.state.mvcc.revision import main_key
from pyetcd.storage.bbolt.snapshot_file import with_digest
from pyetcd.storage.bbolt.writer import BboltImage
from tests.migrate.workload import Client
from tests.servers import UPSTREAM_ETCD, Server, command_under_test

# A child inherits the peak memory of its parent, so a small process measures the command.
MEASURE = """import os, subprocess, sys
_, status, usage = os.wait4(subprocess.Popen(sys.argv[1:], stdout=subprocess.DEVNULL).pid, 0)
assert not status
print(f"{usage.ru_utime + usage.ru_stime:.2f} s and {usage.ru_maxrss >> 10} MiB")"""
STORES = {
    "small values": lambda choose: (choose.randrange(2000), 200),
    "mixed sizes": lambda choose: (choose.randrange(3000), int(choose.lognormvariate(7, 1.2))),
    "one large key": lambda choose: (-1, 300_000) if choose.random() < 0.02 else (choose.randrange(5000), 1500),
}


def cost(*arguments):
    return subprocess.check_output(
        [sys.executable, "-c", MEASURE, *command_under_test(), *arguments], text=True
    ).strip()


def measure_cost(folder, revisions, keys, value_bytes):
    def rows(bucket):
        for number in range(2, revisions + 2) if bucket == "key" else ():
            key = b"/registry/pods/space-%d/web-%d" % (number % keys % 50, number % keys)
            yield main_key(number), encode_first_version(key, number, bytes(value_bytes), 0)

    image = BboltImage(["key", "meta"], rows)
    list(image.measure())
    with (snapshot := folder / "snapshot.db").open("wb") as file:
        file.writelines(with_digest(image.pages()))
    du, restore = cost("du", snapshot), cost("snapshot", "restore", snapshot, f"--data-dir={folder}/restored")
    print(f"{revisions:,} revisions of {keys:,} keys with {value_bytes:,} B: du {du}, restore {restore}", flush=True)


def measure_estimates(folder, name):
    choose = random.Random(1)
    with Server(UPSTREAM_ETCD, folder) as server, closing(Client(server.endpoint)) as client:

        def defragmented_size():
            client.call("Maintenance/Defragment", rpc.DefragmentRequest(), rpc.DefragmentResponse)
            return client.call("Maintenance/Status", rpc.StatusRequest(), rpc.StatusResponse).dbSize

        for batch in range(1000):
            puts = (STORES[name](choose) for _ in range(20))
            revision = client.txn({b"/app/%d" % key: bytes(size) for key, size in puts}, [])
            if batch == 799:
                client.compact(revision - 400)
        report = json.loads(subprocess.check_output([*command_under_test(), "du", "--json", server.url]))
        defragmented = defragmented_size()
        client.compact(revision)
        remaining = defragmented_size()
    actual = defragmented - remaining, report["bytes"] - defragmented, remaining
    pairs = zip(report["estimates"].items(), actual, strict=True)
    errors = [f"{field} {estimate / 1e6:.2f} for {real / 1e6:.2f} MB" for (field, estimate), real in pairs]
    print(f"{name}, {report['bytes'] / 1e6:.1f} MB: {', '.join(errors)}", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--revisions", type=int, default=1_000_000)
    count = parser.parse_args().revisions
    shapes = (count, count, 256), (count, 10_000, 256), (10_000, 10_000, 50_000)
    for measure, arguments in [
        *((measure_cost, each) for each in shapes),
        *((measure_estimates, [each]) for each in STORES),
    ]:
        with TemporaryDirectory() as folder:
            measure(Path(folder), *arguments)


if __name__ == "__main__":
    main()
