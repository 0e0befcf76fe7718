"""Run the clients and watchers of one test round, and save the store's revision history before it is compacted."""

from __future__ import annotations

import re
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from random import Random

from ..case_format.compare import Difference
from ..response_checker import ResponseChecker
from ..stress.history import Operation, WatchHistory
from ..stress.kubernetes_workload import KubernetesClient, kubernetes_watchers
from ..stress.recorded_run import Run, default_watchers
from ..stress.watch_checker import RevisionLog
from ..stress.workload import READ_SECONDS, Client, FailoverClient, Watcher, WorkloadConfig, log_reader, read_changes
from .background_load import BackgroundLoad
from .guarantees import RELIABLE, Violated
from .leases.workload import LeaseWorkload
from .sandbox.cluster import Cluster
from .sandbox.node import Node

WATCH_DRAIN_SECONDS = 60.0  # the wait for watchers to receive all events
RETRY_SECONDS = 0.05  # the delay after a failed request
TRANSIENT = re.compile("unavailable|deadline|cancel|too many requests|proposal dropped", re.IGNORECASE)
ENOUGH_RESPONSES = 200  # With this many responses, a healthy server has answered every kind of request.


def unexcused(errors: list[str], answered: Counter[str]) -> list[str]:
    """Return the errors that are not transient, or whose kind of request never succeeded while other kinds did."""
    is_serving = answered.total() >= ENOUGH_RESPONSES
    return [text for text in errors if not TRANSIENT.search(text) or (is_serving and not answered[text.split()[0]])]


class Workload:
    """The clients and watchers that use the cluster during one round of the fault-injection test.

    Attributes:
        fault_client: The key-value client that the fault-injection functions use for their own requests.
        leases: The clients that use leases and locks.
        compacted: The revision of the latest compaction.
    """

    def __init__(self, cluster: Cluster, load: WorkloadConfig) -> None:
        self._cluster, self.load, self.compacted = cluster, load, 0
        self._start = self._saved_revision = cluster.wait_for(cluster.nodes[0])
        self._log: RevisionLog = {}
        self._reader, self._checker = log_reader(), ResponseChecker(load.kubernetes)
        for node in cluster.nodes:
            node.checker = self._checker
        if self._start < 1:
            self._checker.report("RangeResponse", Difference("header.revision", "at least 1", str(self._start)))
        self._suspended, self._stop, self._end, self._last = (
            threading.Event(),
            threading.Event(),
            threading.Event(),
            [0],
        )
        kind = KubernetesClient if load.kubernetes else Client
        self._clients = [kind(number, self._failover_client(number), load) for number in range(load.clients + 1)]
        self.fault_client = self._clients[-1]
        self._client_locks = {client: threading.Lock() for client in self._clients[:-1]}
        self._client_threads: list[threading.Thread] = []
        self._watcher_threads: dict[Watcher, threading.Thread] = {}
        self._background_load: BackgroundLoad | None = None
        self.leases = LeaseWorkload(cluster, load.seed, load.prefix)

    def _failover_client(self, first: int = 0) -> FailoverClient:
        return FailoverClient([node.endpoint for node in self._cluster.nodes], first=first, checker=self._checker)

    def begin(self, load_target: Node | None) -> None:
        load, start = self.load, self._start + 1
        for number, watch in enumerate((kubernetes_watchers if load.kubernetes else default_watchers)(load, start)):
            self._add_watcher(watch, self._failover_client(number), reconnects=number % 2 == 1)
        self._add_watcher(self._all_keys_watch("slow reader", start), self._failover_client(), slow=True)
        for kind in self.fault_client.KINDS:  # Once a fault is injected, it excuses any error.
            self.fault_client.call(kind, load.prefix + b"0")
        self._client_threads = [_start_thread(self._run_client, client) for client in self._client_locks]
        if load_target is not None:
            self._background_load = BackgroundLoad(load_target.endpoint, transactions=not load.kubernetes)

    def ensure_background_load(self) -> None:
        if self._background_load is not None:
            self._background_load.restart_if_exited()

    def _run_client(self, client: Client) -> None:
        pauses, pause = Random(self.load.seed + client.number), 0.0
        while not self._stop.wait(pause):
            with self._client_locks[client]:
                answered = not self._suspended.is_set() and client.call_random()
            pause = pauses.random() * 2 * self.load.pause if answered else RETRY_SECONDS

    def watch(self, name: str, node: Node, start: int) -> None:
        """Start a watcher that watches all keys from revision ``start``, and that connects only to member ``node``."""
        self._add_watcher(self._all_keys_watch(name, start), FailoverClient([node.endpoint]))

    def _all_keys_watch(self, name: str, start: int) -> WatchHistory:
        return WatchHistory(
            name,
            self.load.prefix,
            self.load.range_end,
            start,
            prev_kv=True,
            progress_notify=self.load.kubernetes,
            kubernetes=self.load.kubernetes,
        )

    def _add_watcher(
        self, watch: WatchHistory, connection: FailoverClient, *, reconnects: bool = False, slow: bool = False
    ) -> None:
        watcher = Watcher(
            watch, connection, self.load.seed + len(self._watcher_threads), reconnects=reconnects, slow=slow
        )
        self._watcher_threads[watcher] = _start_thread(watcher.run, self._end, self._last)

    # -- what the clients observed -----------------------------------------------------------------------------------

    @property
    def history(self) -> list[Operation]:
        """The operations of all clients, sorted by start time."""
        found = (operation for client in self._clients for operation in client.history)
        return sorted(found, key=lambda operation: operation.start)

    def unexpected_errors(self) -> list[str]:
        """Return the clients' errors so far, except those that the load or an election can cause."""
        errors = [text for client in self._clients for text in list(client.errors)]
        others = self.leases.client.lasting_errors()
        others += [text for watcher in self._watcher_threads for text in watcher.watch.errors]
        answered = sum((client.answered.copy() for client in self._clients), Counter[str]())
        return unexcused(errors, answered) + [text for text in others if not TRANSIENT.search(text)]

    def latest_revision_seen(self) -> int:
        """Return the latest revision that any client has observed."""
        return max(self._saved_revision, *(client.latest_revision_seen for client in self._clients))

    # -- the phases of a round ---------------------------------------------------------------------------------------

    @contextmanager
    def suspended(self) -> Iterator[None]:
        """Suspend all clients and the background load.  Watchers keep running."""
        with ExitStack() as stack:
            self._suspended.set()
            stack.callback(self._suspended.clear)
            stack.enter_context(self.leases.suspended())
            if self._background_load is not None:
                stack.enter_context(self._background_load.paused())
            for lock in self._client_locks.values():
                stack.enter_context(lock)
            yield

    def save_history(self) -> int:
        """Save the store's events for the checks at the end of the test round, and return the last saved revision.

        The method writes a marker key, and then uses a watch to read all events up to the marker.

        Raises:
            NotReady: If a member has exited, or the cluster does not serve requests before ``Cluster.retry`` times out.
            Violated: If the cluster serves requests, but no watch delivers the write within READ_SECONDS.
        """
        return self.save_history_to(self._write_marker())

    def _write_marker(self) -> int:
        return self._cluster.retry(
            lambda: self._cluster.nodes[0].put(self.load.marker_key), "no write was acknowledged"
        )

    def save_history_to(self, last: int) -> int:
        """Save the store's events up to and including revision ``last`` for the later checks, and return ``last``.

        The caller must choose a revision ``last`` that has exactly one event. The method would miss any further events
        of that revision.

        Raises:
            Violated: If no watch delivers the revision within READ_SECONDS, although all members serve reads.
            NotReady: If no watch delivers the revision, and a member has exited or stays unresponsive.
        """
        log, reached = read_changes(self._failover_client(), self.load, self._saved_revision + 1, last, self._reader)
        if reached < last:
            self._cluster.wait_for_all()
            raise Violated(RELIABLE, f"revision {last} did not arrive on any watch within {READ_SECONDS:.0f} s")
        self._log.update(log)
        self._saved_revision = last
        return last

    def stop_clients(self) -> None:
        self._stop.set()
        if self._background_load is not None:
            self._background_load.close()
        self.leases.stop()
        for thread in self._client_threads:
            thread.join()

    def collect_run(self) -> Run:
        """Return the clients' operations and the store's revision history. The clients must have stopped.

        Raises:
            NotReady: If a member has exited, or the cluster does not serve requests before ``Cluster.retry`` times out.
            Violated: If the cluster serves requests, but no watch delivers the newest revision within READ_SECONDS.
        """
        self._last[0] = self.save_history()
        return Run(
            self._start,
            self.history,
            [],
            self._log,
            self._last[0],
            self.compacted,
            self.load.kubernetes,
            reader=self._reader,
            checker=self._checker,
        )

    def collect_watches(self) -> list[WatchHistory]:
        """Wait until the watchers have received all events, and return what each watcher received.

        The caller must first call ``Workload.collect_run``, which reads the store's revision history. That history
        determines which events each watcher must receive.
        """
        self._write_marker()  # otherwise a watcher that resumed after the last revision gets no progress response
        for watcher in self._watcher_threads:
            watcher.expect(self._log)
        self._end.set()
        end = time.monotonic() + WATCH_DRAIN_SECONDS
        for watcher, thread in self._watcher_threads.items():
            if watcher.watch.start <= self._last[0]:
                thread.join(end - time.monotonic())
            watcher.cancel()
        return [watcher.watch for watcher in self._watcher_threads]

    def close(self) -> None:
        """Stop all clients and watchers, without waiting for outstanding events."""
        for watcher in self._watcher_threads:
            watcher.cancel()
        self.stop_clients()
        for client in self._clients:
            client.close()


def _start_thread(run: Callable[..., None], *arguments: object) -> threading.Thread:
    thread = threading.Thread(target=run, args=arguments, daemon=True)
    thread.start()
    return thread
