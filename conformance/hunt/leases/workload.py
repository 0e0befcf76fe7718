"""Run the lease and lock clients of one round."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from random import Random

from ...machine_pause import MachinePause
from ..site.cluster import Cluster
from ..site.node import Node
from .checker import overdue
from .client import LeaseClient
from .history import Action, LeaseCall, LeaseHistory, Pause
from .scripts import CLIENTS, SHORT_TTL, Scripts, Steps

REPEAT_SECONDS = 0.2


class LeaseWorkload:
    """The lease clients.  Faults send their own requests through ``client``, so that these are checked too."""

    def __init__(self, cluster: Cluster, seed: int, namespace: bytes) -> None:
        self._cluster, self._seed = cluster, seed
        self.calls: list[LeaseCall] = []
        self.client = LeaseClient(self.calls, namespace)
        self._quiet, self._stop = threading.Event(), threading.Event()
        self._turns: dict[threading.Thread, threading.Lock] = {}
        self._clock, self._running = MachinePause(), ExitStack()

    def start(self) -> None:
        self._running.enter_context(self._clock)
        for number, script in enumerate(CLIENTS):
            scripts, turn = Scripts(self.client, self._cluster.nodes, Random(self._seed + number)), threading.Lock()
            thread = threading.Thread(target=self._repeat, args=(script, scripts, turn), daemon=True)
            thread.start()
            self._turns[thread] = turn

    def _repeat(self, script: Callable[[Scripts], Steps], scripts: Scripts, turn: threading.Lock) -> None:
        steps, seconds = script(scripts), 0.0
        while not self._stop.wait(seconds):
            with turn:
                step = REPEAT_SECONDS if self._quiet.is_set() else next(steps, None)
            if step is None:
                steps, step = script(scripts), REPEAT_SECONDS
            seconds = step

    def stop(self) -> None:
        self._stop.set()
        for thread in self._turns:
            thread.join()
        self._running.close()

    @contextmanager
    def silent(self) -> Iterator[None]:
        """Suspend all clients."""
        with ExitStack() as stack:
            self._quiet.set()
            stack.callback(self._quiet.clear)
            for turn in self._turns.values():
                stack.enter_context(turn)
            yield

    def revoke_all(self, node: Node) -> None:
        """Revoke the leases of the suspended clients, so that no expiry changes the store during a fault."""
        for lease in self._remaining():
            if self.client.revoke(node, lease) is None:
                return

    def finish(self) -> LeaseHistory:
        """Wait until the short leases have expired, and return the history.

        The clients must have stopped and all faults must be over.  Raises NotReady.
        """
        node = self._cluster.nodes[0]
        attached = {call.lease for call in self.calls if call.action is Action.ATTACH and call.exists}
        short = [lease for lease, ttl in self._remaining().items() if ttl <= SHORT_TTL and lease in attached]
        for lease in short or [self.grant_with_key(node, SHORT_TTL)]:
            if not self.await_expiry(node, lease):
                break
        pauses = [Pause(each.name, *interval) for each in self._cluster.nodes for interval in each.pauses]
        return LeaseHistory(self.calls, pauses, self._clock.late)

    def grant_with_key(self, node: Node, ttl: int) -> int:
        """Return a new lease with an attached key.  Raises NotReady."""

        def attempt() -> int | None:
            lease = self.client.grant(node, ttl)
            return lease if lease and self.client.attach(node, lease) else None

        return self._cluster.insist(attempt, f"member {node.name} did not grant a lease")

    def await_expiry(self, node: Node, lease: int) -> bool:
        """Poll the key of a lease that no client renews.  Return False if the lease is overdue.  Raises NotReady."""

        def poll() -> bool | None:
            if self.client.read(node, lease, Action.POLL) is False:
                return True
            return False if overdue([call for call in self.calls if call.lease == lease]) else None

        return self._cluster.insist(poll, f"member {node.name} did not serve reads under a stable leader")

    def _remaining(self) -> dict[int, int]:
        """Return the TTL of each lease that no response has reported as deleted."""
        deleted = {
            call.lease for call in self.calls if call.exists is False or (call.action is Action.REVOKE and call.exists)
        }
        return {
            call.lease: call.ttl for call in self.calls if call.action is Action.GRANT and call.lease not in deleted
        }
