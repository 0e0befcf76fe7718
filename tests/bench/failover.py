"""Measure how long a three-node cluster accepts no write when it loses its leader."""

import json
import os
import signal
import subprocess
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

from tests.bench.clusters import everywhere, running
from tests.bench.rounds import OURS, REFERENCE, Commands, Rows, alternate
from tests.bench.tools import LOAD_CPU
from tests.clusters.cluster import Cluster
from tests.upstream_tools import TOOLS_DIRECTORY

REPETITIONS = 15


@contextmanager
def kill(cluster: Cluster, leader: str) -> Iterator[None]:
    cluster.members[leader].kill()
    yield
    cluster.start(leader)


@contextmanager
def freeze(cluster: Cluster, leader: str) -> Iterator[None]:
    """As after the loss of a machine, the connections stay open and silent."""
    os.kill(cluster.members[leader].pid, signal.SIGSTOP)
    yield
    os.kill(cluster.members[leader].pid, signal.SIGCONT)
    cluster.settle()


@contextmanager
def terminate(cluster: Cluster, leader: str) -> Iterator[None]:
    cluster.members[leader].stop()
    yield
    cluster.start(leader)


EVENTS = {"SIGKILL": kill, "SIGSTOP": freeze, "SIGTERM": terminate}


def measure_outage(cluster: Cluster, event: Callable[[Cluster, str], AbstractContextManager[None]]) -> float:
    try:
        leader = cluster.leader()
    except AssertionError as error:  # The logs are about to be deleted.
        for member in cluster.members.values():
            error.add_note(f"{member.command} at {member.endpoint}: {member.log_text()[-2000:]}")
        raise
    command = ["taskset", "-c", str(LOAD_CPU), TOOLS_DIRECTORY / "load", "gap", f"--endpoint={everywhere(cluster)}"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as writing:
        assert writing.stdout.readline() == b"writing\n"
        with event(cluster, leader):
            return json.loads(writing.communicate()[0])["gap_ms"]


def outages(commands: Commands, _: int) -> Rows:
    with running({name: commands[name] for name in (REFERENCE, OURS)}) as clusters:
        for title, event in EVENTS.items():
            yield (
                title,
                alternate(clusters, REPETITIONS, lambda name, event=event: measure_outage(clusters[name], event)),
            )
