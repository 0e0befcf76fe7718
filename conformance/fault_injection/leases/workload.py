"""Run the lease and lock clients during one round of the fault-injection test."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from random import Random

from ...execution.stall_detection import StallDetector
from ..sandbox.cluster import Cluster
from ..sandbox.node import Node
from .checker import describe_overdue
from .client import LeaseClient
from .client_scenarios import CLIENTS, SHORT_TTL, Scripts, Steps
from .history import Action, LeaseCall, LeaseHistory, Pause

REPEAT_SECONDS, POLL_SECONDS = 0.2, 0.05
LONG_TIMEOUT_SECONDS, EXPIRY_WAIT_SECONDS = 10.0, 60.0


class LeaseWorkload:
    """Runs the threads that use leases and locks during a test round.

    The attribute ``client`` is a LeaseClient that records its requests for the lease checks. The fault functions also
    send their lease requests through that LeaseClient, so that those requests are checked too.
    """

    def __init__(self, cluster: Cluster, seed: int, namespace: bytes) -> None:
        self._cluster, self._seed = cluster, seed
        self.calls: list[LeaseCall] = []
        self.client = LeaseClient(self.calls, namespace)
        self._long_timeout_client = LeaseClient(self.calls, namespace, LONG_TIMEOUT_SECONDS)
        self._suspended, self._stop = threading.Event(), threading.Event()
        self._client_locks: dict[threading.Thread, threading.Lock] = {}
        self._stall_detector, self._running = StallDetector(), ExitStack()

    def start(self) -> None:
        self._running.enter_context(self._stall_detector)
        for number, script in enumerate(CLIENTS):
            scripts, lock = Scripts(self.client, self._cluster.nodes, Random(self._seed + number)), threading.Lock()
            thread = threading.Thread(target=self._repeat, args=(script, scripts, lock), daemon=True)
            thread.start()
            self._client_locks[thread] = lock

    def _repeat(self, script: Callable[[Scripts], Steps], scripts: Scripts, lock: threading.Lock) -> None:
        steps, seconds = script(scripts), 0.0
        while not self._stop.wait(seconds):
            with lock:
                step = REPEAT_SECONDS if self._suspended.is_set() else next(steps, None)
            if step is None:
                steps, step = script(scripts), REPEAT_SECONDS
            seconds = step

    def stop(self) -> None:
        self._stop.set()
        for thread in self._client_locks:
            thread.join()
        self._running.close()

    @contextmanager
    def suspended(self) -> Iterator[None]:
        """Suspend all lease and lock clients for the duration of the ``with`` block."""
        with ExitStack() as stack:
            self._suspended.set()
            stack.callback(self._suspended.clear)
            for lock in self._client_locks.values():
                stack.enter_context(lock)
            yield

    def revoke_all(self, node: Node) -> None:
        """Revoke all remaining leases, so that no lease expires and deletes keys during a fault.

        Call this method while the workload's clients are suspended (see ``suspended``).
        """
        for lease in self._remaining():
            if self._long_timeout_client.revoke(node, lease) is None:
                return

    def finish(self) -> LeaseHistory:
        """Wait for the remaining short leases to expire, and return the history of all lease requests.

        A short lease has an attached key and a TTL of at most SHORT_TTL. If no short lease remains, the method grants a
        new one, so that every round tests whether leases still expire. Raises NotReady if that grant fails.

        The caller must first stop the clients and end all faults.
        """
        node = self._cluster.nodes[0]
        attached = {call.lease for call in self.calls if call.action is Action.ATTACH and call.exists}
        short = [lease for lease, ttl in self._remaining().items() if ttl <= SHORT_TTL and lease in attached]
        self.await_expiry(node, short or [self.grant_with_key(node, SHORT_TTL)])
        pauses = [Pause(each.name, *interval) for each in self._cluster.nodes for interval in each.pauses]
        return LeaseHistory(self.calls, pauses, self._stall_detector.max_delay, self._cluster.election_seconds)

    def grant_with_key(self, node: Node, ttl: int) -> int:
        """Grant a lease, attach a key to the lease, and return the lease ID.

        On an overloaded machine, a lease can expire before its key is written. This method then tries again with twice
        the TTL.

        Raises NotReady if a member has exited, or if no attempt succeeds before ``Cluster.retry`` times out.
        """

        def attempt() -> int | None:
            nonlocal ttl
            if not (lease := self._long_timeout_client.grant(node, ttl)):
                return None
            exists = self._long_timeout_client.attach(node, lease)
            if exists is False:
                ttl *= 2
            return lease if exists else None

        return self._cluster.retry(attempt, f"attempts to create a lease with a key on member {node.name} kept failing")

    def await_expiry(self, node: Node, leases: Iterable[int]) -> None:
        """Poll ``node`` until the given leases have expired. Clients must have stopped renewing these leases.

        The wait ends early if a lease is overdue for long enough to count as a violation. The wait also ends after
        EXPIRY_WAIT_SECONDS. That limit is needed because each election restarts the TTLs, and repeated elections could
        keep the leases alive indefinitely.
        """
        end = time.monotonic() + EXPIRY_WAIT_SECONDS
        for lease in leases:
            while self._long_timeout_client.read(node, lease, Action.POLL) is not False:
                if time.monotonic() > end or describe_overdue([call for call in self.calls if call.lease == lease]):
                    return
                time.sleep(POLL_SECONDS)

    def _remaining(self) -> dict[int, int]:
        """Return the granted TTL of each lease that may still exist, keyed by lease ID.

        A lease is omitted once a server response shows that the lease has expired or has been revoked.
        """
        deleted = {
            call.lease for call in self.calls if call.exists is False or (call.action is Action.REVOKE and call.exists)
        }
        return {
            call.lease: call.ttl for call in self.calls if call.action is Action.GRANT and call.lease not in deleted
        }
