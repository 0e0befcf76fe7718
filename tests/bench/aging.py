"""The aging test, which checks that a three-node cluster needs no more resources after ten million writes.

The run has ten equal parts (tenths) with the same compactions, leader changes and member replacements. Member a is
never restarted, so that member shows any leak. The exit status is 1 if a guarantee was broken, or if a measurement in
the last tenth exceeds the second tenth by over 10%.

400 clients saturate the cluster. 90% of their writes are compare-and-swap transactions on 20,000 objects, and the rest
create keys with leases. load/aging_worker.go has the frequencies of large values, lists and watches. The run fails if
an acknowledged write is lost, if a watch on all keys misses a revision, or if the members' hashes differ at the end.

PYETCD_UNDER_TEST selects the server. The samples are saved after every step, in build/aging-WRITES.json.

usage: python -m tests.bench.aging [--writes N] [--report FILE]
"""

from __future__ import annotations

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any

from tests.bench import aging_report, measure
from tests.bench.aging_verdict import FULL_RUN, STEPS_PER_TENTH, TENTHS, Run, Sample, Step, broken_guarantees, failures
from tests.clusters.cluster import ETCD_ELECTION_MS, Cluster, eventually
from tests.servers import GO_GC_ENVIRONMENT, Server
from tests.upstream_tools import ROOT, TOOLS_DIRECTORY

SURVIVOR = "a"
"""The member that runs from the first write to the last."""
CLIENTS, CONNECTIONS, OBJECTS = 400, 1, 20_000
FLAGS = ("--warning-unary-request-duration=5s",)
"""Requests are slow in a saturated cluster. Logging each slow request would make them slower still."""
SAMPLES_PER_STEP = 10
SAMPLES = TENTHS * STEPS_PER_TENTH * SAMPLES_PER_STEP
PATIENCE = 300.0
"""Seconds after which a leader change or a member's exit counts as failed."""


def transfer_leadership(cluster: Cluster, name: str) -> None:
    def leads() -> bool:
        with suppress(AssertionError):  # etcdctl fails if the transfer coincides with an election
            if cluster.leader() != name:
                cluster.move_leader(name)
            return cluster.leader() == name
        return False

    eventually(leads, PATIENCE)


def crash(cluster: Cluster, name: str) -> None:
    """Kill a member, and start it again after the other members have elected a leader."""
    cluster.members[name].kill()
    transfer_leadership(cluster, SURVIVOR)
    cluster.members[name].start(PATIENCE)


def replace(cluster: Cluster, name: str) -> None:
    """Remove a member, and add an empty learner that receives a snapshot and is then promoted."""
    old = cluster.members[name]
    cluster.remove(name)
    assert old.process is not None
    old.process.wait(PATIENCE)
    old.kill()
    shutil.rmtree(old.data_dir)
    cluster.add(name, "p", learner=True)
    cluster.promote(name)


SCHEDULE: dict[int, tuple[Callable[[Cluster, str], None], str]] = {
    1: (transfer_leadership, "b"),
    4: (replace, "c"),
    8: (crash, "b"),
    11: (replace, "b"),
    15: (transfer_leadership, "c"),
    18: (transfer_leadership, SURVIVOR),
}
"""The action that runs during each step of a tenth. The survivor leads for half of the steps, and sends a snapshot."""


class LoadGenerator:
    """The process that sends the requests and checks the responses (load/aging.go)."""

    def __init__(self, endpoint: str) -> None:
        flags = (f"--endpoint={endpoint}", f"--clients={CLIENTS}", f"--conns={CONNECTIONS}", f"--keys={OBJECTS}")
        self.process = subprocess.Popen(
            [TOOLS_DIRECTORY / "load", "aging", *flags],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env={**os.environ, **GO_GC_ENVIRONMENT},
        )

    def request(self, cluster: Cluster, **step: object) -> Iterator[dict[str, Any]]:
        """Start a step on the current members. Return its progress lines, which end with the step's result."""
        endpoints = [member.endpoint for member in cluster.members.values()]
        print(json.dumps({"endpoints": endpoints, **step}), file=self.process.stdin, flush=True)
        return self._lines()

    def _lines(self) -> Iterator[dict[str, Any]]:
        for text in self.process.stdout or ():
            yield (line := json.loads(text))
            if line.get("done"):
                return
        raise RuntimeError(f"the load generator exited with status {self.process.wait()}. See its message above")

    def close(self) -> None:
        self.process.kill()
        self.process.communicate()


def sample(member: Server, writes: int) -> Sample:
    """Measure a member. A file with several hard links counts once."""
    files: dict[int, tuple[int, bool]] = {}
    for directory, _, names in os.walk(member.data_dir):
        for name in names:
            with suppress(FileNotFoundError):
                status = os.stat(os.path.join(directory, name))
                files[status.st_ino] = status.st_size, os.path.basename(directory) == "wal"
    return Sample(
        writes=writes,
        memory=measure.rss_bytes(member.pid),
        disk=sum(size for size, _ in files.values()),
        wal=sum(size for size, is_wal in files.values() if is_wal),
        descriptors=len(os.listdir(f"/proc/{member.pid}/fd")),
    )


def run_step(cluster: Cluster, load: LoadGenerator, number: int, writes: int) -> Step:
    """Send the writes of one step while its scheduled action runs, and wait for both."""
    survivor = cluster.members[SURVIVOR]

    def clocks() -> tuple[float, float, float]:
        return time.monotonic(), measure.cpu_seconds(survivor.pid), measure.cpu_seconds(load.process.pid)

    before = clocks()
    lines = load.request(cluster, writes=writes, sample_every=writes // SAMPLES_PER_STEP)
    samples = []
    with ThreadPoolExecutor(1) as pool:
        scheduled = SCHEDULE.get(number % STEPS_PER_TENTH)
        action = pool.submit(scheduled[0], cluster, scheduled[1]) if scheduled else None
        for line in lines:
            if not line.get("done"):
                samples.append(sample(survivor, line["writes"]))
        if action is not None:
            action.result()
    for name, member in cluster.members.items():
        if member.process is None or member.process.poll() is not None:
            raise RuntimeError(f"member {name} exited unexpectedly. See {member.log}")
    seconds, cpu, load_cpu = (now - then for now, then in zip(clocks(), before, strict=True))
    return Step(
        writes=writes,
        seconds=seconds,
        cpu=cpu,
        load_cpu=load_cpu,
        latencies=line["latencies"],
        counts=line["counts"] | ({scheduled[0].__name__: 1} if scheduled else {}),
        problems=line["problems"],
        samples=samples,
    )


def verify(cluster: Cluster, load: LoadGenerator) -> list[str]:
    """Check the acknowledged writes on every member, and compare the members' hashes. Return the problems."""
    *_, result = load.request(cluster, verify=True)
    problems: list[str] = result["problems"]
    try:
        eventually(cluster.in_step)
    except AssertionError:
        problems.append(f"the members' hashes differ: { {name: cluster.hash_kv(name) for name in cluster.members} }")
    return problems


def describe(member: Server) -> str:
    """Return the version and the build of a member, and the commit of this checkout."""
    output = subprocess.run([*member.command, "--version"], capture_output=True, text=True).stdout
    commit = subprocess.run(["git", "rev-parse", "--short", "HEAD"], cwd=ROOT, capture_output=True, text=True).stdout
    if not (version := re.search(r"pyetcd \S+", output)):
        return output.partition("\n")[0]
    return f"{version[0]} {commit.strip()} ({'mypyc' if ' compiled' in output else 'pure Python'})"


def save(run: Run, path: Path) -> None:
    partial = path.with_suffix(".partial")
    partial.write_text(json.dumps(run))
    partial.replace(path)


def age(run: Run, directory: Path, path: Path) -> None:
    """Run all steps on a new cluster in ``directory``, and save ``run`` to ``path`` after each step."""
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster("ppp", directory, FLAGS, election_ms=ETCD_ELECTION_MS))
        run["server"] = describe(cluster.members[SURVIVOR])
        transfer_leadership(cluster, SURVIVOR)
        load = stack.enter_context(closing(LoadGenerator(cluster.members[SURVIVOR].endpoint)))
        for number in range(TENTHS * STEPS_PER_TENTH):
            step = run_step(cluster, load, number, run["writes"] // (TENTHS * STEPS_PER_TENTH))
            run["steps"].append(step)
            save(run, path)
            for problem in step["problems"]:
                print(f"step {number + 1}: {problem}", flush=True)
            if (number + 1) % STEPS_PER_TENTH == 0:
                print(aging_report.progress(run), flush=True)
        run["problems"] += verify(cluster, load)
        run["verified"] = True


def measure_run(writes: int, path: Path) -> None:
    """Run the test, and save its samples to ``path``. After a problem, the members' files are kept."""
    run = Run(writes=writes, server="", machine=measure.machine(), steps=[], problems=[], verified=False)
    directory = Path(tempfile.mkdtemp(prefix="aging-", dir=path.parent))
    print(f"Sending {writes:,} writes. The samples are in {path}, and the members are in {directory}.", flush=True)
    try:
        age(run, directory, path)
    except (Exception, KeyboardInterrupt) as error:
        run["problems"].append(f"the run stopped in step {len(run['steps']) + 1}: {error!r}")
    save(run, path)
    if run["verified"] and not broken_guarantees(run):
        shutil.rmtree(directory)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--writes", type=int, default=FULL_RUN, help="Number of writes (default: %(default)s).")
    parser.add_argument("--report", type=Path, metavar="FILE", help="Evaluate the samples of an earlier run.")
    options = parser.parse_args()
    if options.writes <= 0 or options.writes % SAMPLES:
        parser.error(f"--writes must be a positive multiple of {SAMPLES}, got {options.writes}")
    path = options.report or ROOT / "build" / f"aging-{options.writes}.json"
    if not options.report:
        path.parent.mkdir(exist_ok=True)
        measure_run(options.writes, path)
    try:
        run: Run = json.loads(path.read_text())
    except (OSError, ValueError) as error:
        parser.error(f"cannot read the samples in {path}: {error}")
    print(aging_report.publish(run, path.with_suffix(".svg")))
    found = failures(run)
    print("\n".join(f"FAILED: {failure}" for failure in found) or "PASSED")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
