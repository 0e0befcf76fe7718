"""Test a rolling replacement and its rollback with random faults in the members, the network, the command and --from.

usage: python -m tests.migrate.methods.replace.faults [--seeds 20] [--first 1]

Each seed runs one, three or five etcd members, each in its own network namespace, and then replaces them and rolls
back. A writer and a watcher know only the original addresses. A bystander cluster is a diverged copy with the same
cluster ID.

At the end, no acknowledged write may be lost, and the watcher must have seen every revision once. The hashes must be
equal, and the bystander must be unchanged. A failed seed keeps its directory.

The test requires permission to create network namespaces.
"""

from __future__ import annotations

import argparse
import random
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from pyetcd.conformance.fault_injection.sandbox.cluster import Cluster
from pyetcd.conformance.fault_injection.sandbox.disk import Disk
from pyetcd.conformance.fault_injection.sandbox.network import make_machines
from pyetcd.conformance.fault_injection.sandbox.node import SHORT_LOG, Node
from pyetcd.conformance.fault_injection.sandbox.provisioning import NAMES, MemberSandbox
from pyetcd.migrate.methods.replace.state_file import NAME

from tests.clusters.cluster import eventually
from tests.migrate.methods.replace.harness import PATIENCE, Load, command_lines, signal_member
from tests.migrate.unrelated_clusters import start_diverged_copy
from tests.migrate.workload import Client, until
from tests.namespaces import enter
from tests.servers import UPSTREAM_ETCD, Server, command_under_test

MODULE = "tests.migrate.methods.replace.faults"
FAULTS = 6  # in each direction
SIZES = (1, 3, 3, 3, 5)


class Scenario:
    """The simulated machines of one seed, and the faults that can be injected into them."""

    def __init__(self, seed: int, folder: Path) -> None:
        self.random = random.Random(seed)
        self.folder, self.data_dir = folder, folder / "replace"
        self.log: list[str] = []
        machines = zip(NAMES, make_machines(self.random.choice(SIZES)), strict=False)
        places = [MemberSandbox(folder / name, Disk(folder / name), machine) for name, machine in machines]
        self.cluster = Cluster([UPSTREAM_ETCD] * len(places), places)
        self.cluster.start()
        self.nodes = self.cluster.nodes
        self.old = [node.endpoint for node in self.nodes]
        self.there = Client(self.old[0])
        for n in range(2000):  # more than the Raft log retains, so a new member needs a snapshot
            self.there.put(b"/base/%d" % (n % 500), b"x" * 100)
        node = self.random.choice(self.nodes)
        self.copy = Server(UPSTREAM_ETCD, folder / "copy", [f"--name={node.name}", "--force-new-cluster"])
        self.copy.flags += (f"--advertise-client-urls=http://{self.copy.endpoint}",)
        # the copy's revision is lower or higher than the cluster's
        self.bystander = start_diverged_copy(self.copy, node, self.random.choice((1, 6000)))
        self.command: subprocess.Popen[bytes] | None = None
        # The script is written only once, because a child of a killed command may still be executing it.
        self.run_script = self.write_run_script()

    # -- the command --------------------------------------------------------------------------------------------------

    def write_run_script(self) -> Path:
        """Write the script that runs a command on one of the machines, and return its path."""
        script = self.folder / "at"
        places = "".join(
            f'{node.machine.address}) exec {shlex.join(node.machine.prefix)} sh -c "$2";;\n' for node in self.nodes
        )
        script.write_text(f'#!/bin/sh\ncase "$1" in\n{places}esac\n')
        script.chmod(0o755)
        return script

    def flags(self, verb: str) -> list[str]:
        """Return the command's options. Each new member runs on the machine of an old member."""
        program = command_under_test() if verb == "start" else UPSTREAM_ETCD
        new = [
            f"--new=p{n}=http://{node.machine.address}:3379,http://{node.machine.address}:3380"
            for n, node in enumerate(self.nodes)
        ]
        return [
            f"--run={self.run_script} {{host}} {{command}}",
            f"--program={shlex.join(program)}",
            *(new if verb == "start" else []),
            *SHORT_LOG,
        ]

    def launch(self, verb: str, source: str) -> subprocess.Popen[bytes]:
        argv = [
            *command_under_test(),
            "migrate",
            "replace",
            verb,
            f"--data-dir={self.data_dir}",
            f"--from=http://{source}",
        ]
        with (self.folder / f"{verb}.log").open("ab") as log:
            return subprocess.Popen([*argv, *self.flags(verb)], stdout=log, stderr=log)

    def run_with_faults(self, verb: str) -> None:
        """Run the command while injecting faults, and repeat it until it succeeds."""
        faults = [
            self.random.choice(
                (self.kill_command, self.kill_member, self.freeze_member, self.cut_network, self.mistype)
            )
            for _ in range(FAULTS)
        ]
        deadline = time.monotonic() + PATIENCE
        while True:
            self.command = self.launch(verb, self.random.choice(self.old))
            while faults and self.command.poll() is None:
                time.sleep(self.random.uniform(0.2, 4.0))
                fault = faults.pop()
                self.log.append(f"{verb}: {fault.__name__}")
                fault(verb)
            if self.command.wait(PATIENCE) == 0:
                return
            assert time.monotonic() < deadline, f"{verb} did not finish in time"
            time.sleep(0.5)

    # -- faults -------------------------------------------------------------------------------------------------------

    def kill_command(self, verb: str) -> None:
        assert self.command is not None
        self.command.kill()

    def mistype(self, verb: str) -> None:
        """Kill the command, run it with the bystander's address, and kill it again."""
        if not (self.data_dir / NAME).exists():
            return  # without a state file, the first address defines the cluster
        self.kill_command(verb)
        mistyped = self.launch(verb, self.copy.endpoint)
        time.sleep(self.random.uniform(0.5, 5.0))
        mistyped.kill()
        mistyped.wait()

    def kill_member(self, verb: str) -> None:
        """Kill a member, and restart it with the same command line, as a supervisor would."""
        name, pid = self.random.choice(eventually(self.running))
        signal_member(pid, signal.SIGKILL)
        time.sleep(self.random.uniform(0.0, 2.0))
        self.revive(name)

    def freeze_member(self, verb: str) -> None:
        _, pid = self.random.choice(eventually(self.running))
        signal_member(pid, signal.SIGSTOP)
        time.sleep(self.random.uniform(0.2, 5.0))
        signal_member(pid, signal.SIGCONT)

    def cut_network(self, verb: str) -> None:
        """Partition one machine from the other machines, but not from the clients."""
        alone = self.random.choice(self.nodes).machine
        others = [node.machine for node in self.nodes if node.machine is not alone]
        for each in others:
            alone.drop_packets_to(each)
            each.drop_packets_to(alone)
        time.sleep(self.random.uniform(0.2, 5.0))
        for each in others:
            alone.restore_link_to(each)
            each.restore_link_to(alone)

    # -- processes ----------------------------------------------------------------------------------------------------

    def running(self) -> list[tuple[str, int]]:
        """Return the names and PIDs of the members. The PID namespace hides unrelated processes."""
        found = []
        for pid, argv in command_lines().items():
            names = [arg.removeprefix("--name=") for arg in argv if arg.startswith("--name=")]
            if names and str(self.copy.data_dir) not in " ".join(argv):
                found.append((names[-1], pid))
        return sorted(found)

    def revive(self, name: str) -> None:
        known = self.data_dir / f"{name}.command"
        node = self._node_of(name)
        argv = [*node.machine.prefix, *shlex.split(known.read_text())] if known.exists() else node.arguments()
        with (self.folder / f"{name}.log").open("ab") as log:
            subprocess.Popen(argv, stdout=log, stderr=log)

    def _node_of(self, name: str) -> Node:
        """Return the node on whose machine a member runs."""
        return (
            self.nodes[int(name[1:])]
            if name.startswith("p")
            else next(each for each in self.nodes if each.name == name)
        )


def run_scenario(seed: int, folder: Path) -> str:
    world = Scenario(seed, folder)
    try:
        with Load(world.old) as load:
            world.run_with_faults("start")
            assert until(lambda: {name for name, _ in world.running()} == {f"p{n}" for n in range(len(world.nodes))})
            world.run_with_faults("rollback")
            assert until(lambda: {name for name, _ in world.running()} == {each.name for each in world.nodes})
            load.settle(world.old)
        world.bystander.check()
    except BaseException:
        print("\n".join(world.log), flush=True)
        raise
    writes = f"{load.acknowledged} writes, {load.refused} refused, longest pause {load.longest_pause:.1f} s"
    return f"{len(world.nodes)} members, {writes}"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=20)
    parser.add_argument("--first", type=int, default=1)
    parser.add_argument("--folder", type=Path, help="Run one seed in this directory, in new namespaces.")
    args = parser.parse_args()
    if args.folder:
        enter(MODULE, sys.argv[1:], network=True)
        print(run_scenario(args.first, args.folder), flush=True)
        return 0
    failed = False
    for seed in range(args.first, args.first + args.seeds):
        folder, begun = Path(tempfile.mkdtemp(prefix=f"replace-{seed}-")), time.monotonic()
        command = [sys.executable, "-m", MODULE, f"--first={seed}", f"--folder={folder}"]
        done = subprocess.run(command, capture_output=True, text=True)
        text = done.stdout.strip() if done.returncode == 0 else f"FAILED in {folder}:\n{done.stdout}{done.stderr}"
        print(f"seed {seed}: {text}, {time.monotonic() - begun:.0f} s", flush=True)
        failed = failed or done.returncode != 0
        if done.returncode == 0:
            shutil.rmtree(folder, ignore_errors=True)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
