"""What a fault works on, and the steps that several faults share."""

from __future__ import annotations

import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from random import Random

import grpc

from ..crowd import Crowd
from ..guarantees import DURABLE, Violated
from ..site.cluster import Cluster
from ..site.node import Node


@dataclass(frozen=True)
class Victim:
    """The member that is hurt, its cluster, and those who use it."""

    node: Node
    cluster: Cluster
    crowd: Crowd
    random: Random

    @property
    def others(self) -> list[Node]:
        return self.cluster.others(self.node)

    def wait(self, shortest: float, longest: float) -> None:
        time.sleep(self.random.uniform(shortest, longest))

    def start(self, *nodes: Node, told: int = 0) -> None:
        """Start members again; they must know every revision of which a client was told.  Raises Violated, NotReady."""
        told = max(told, self.crowd.newest_told())
        for node in nodes:
            node.launch()
        for node in nodes:
            if (found := self.cluster.wait_for(node)) < told:
                raise Violated(DURABLE, f"member {node.name} restarted at revision {found}; a client saw {told}")

    def crash(self) -> None:
        """Kill the member and start it again."""
        self.node.look_after()
        self.node.kill()
        self.start(self.node)

    def compact(self, revision: int, *, physical: bool = False) -> int:
        """Compact at a revision up to which the crowd has read the history, and return it."""
        self.crowd.compacted = revision
        self.node.compact(revision, physical=physical)
        return revision


@contextmanager
def paused(node: Node) -> Iterator[None]:
    start = time.monotonic()
    node.signal(signal.SIGSTOP)
    try:
        yield
    finally:
        node.signal(signal.SIGCONT)
        node.pauses.append((start, time.monotonic()))


def begin(call: Callable[[], object]) -> threading.Thread:
    """Make a call in the background whose answer does not matter."""

    def run() -> None:
        with suppress(grpc.RpcError, ValueError):  # the latter when the round is over and its channel closed
            call()

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    return thread
