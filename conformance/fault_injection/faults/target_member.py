"""The member that receives a fault, and the actions that several faults share."""

from __future__ import annotations

import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from random import Random

import grpc

from ..guarantees import DURABLE, Violated
from ..sandbox.cluster import Cluster
from ..sandbox.node import Node
from ..workload import Workload


@dataclass(frozen=True)
class FaultTarget:
    """The argument of every fault function: the member to disrupt, its cluster, and the running workload."""

    node: Node
    cluster: Cluster
    workload: Workload
    random: Random

    @property
    def others(self) -> list[Node]:
        return self.cluster.others(self.node)

    def wait(self, shortest: float, longest: float) -> None:
        time.sleep(self.random.uniform(shortest, longest))

    def start(self, *nodes: Node, acked_revision: int = 0) -> None:
        """Start the given members, and check that none of them has lost an acknowledged write.

        Each member must reach the highest revision that the workload's clients have seen. If the caller has made a
        write of its own, the caller must pass the revision of that write as ``acked_revision``.

        Raises:
            Violated: If a member restarts at a revision below an acknowledged revision.
            NotReady: If a member does not become ready.
        """
        acked_revision = max(acked_revision, self.workload.latest_revision_seen())
        for node in nodes:
            node.launch()
        for node in nodes:
            if (found := self.cluster.wait_for(node)) < acked_revision:
                raise Violated(
                    DURABLE,
                    f"member {node.name} went back to revision {found} after a restart, but a client had already seen "
                    f"revision {acked_revision}",
                )

    def crash_and_restart(self) -> None:
        """Kill the member and start it again."""
        self.node.check_running()
        self.node.kill()
        self.start(self.node)

    def compact(self, revision: int, *, physical: bool = False) -> int:
        """Compact the store at ``revision``, and return ``revision``.

        The compaction deletes revision history that the later checks need. The caller must therefore first save the
        history up to ``revision`` with ``Workload.save_history`` or ``Workload.save_history_to``.
        """
        self.workload.compacted = revision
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


def send_in_background(call: Callable[[], object]) -> threading.Thread:
    """Send a request in the background and ignore its result."""

    def run() -> None:
        with suppress(grpc.RpcError, ValueError):  # ValueError if the round has ended and closed the channel
            call()

    thread = threading.Thread(target=run, daemon=True)
    thread.start()
    return thread
