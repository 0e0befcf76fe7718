"""Count writes by key prefix for ``pyetcd top``, using a single watch."""

from __future__ import annotations

import threading
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import astuple, dataclass, replace

import grpc
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector
from pyetcd.pb.kv_pb2 import Event
from pyetcd.remote_cluster.client import ClusterClient, is_retryable
from pyetcd.remote_cluster.errors import ClusterError, ClusterUnavailable
from pyetcd.remote_cluster.recent_errors import describe_error
from pyetcd.remote_cluster.watch_reader import BATCH_SECONDS, WatchReader

from .prefix_grouping import prefix_for_key

MAX_PREFIXES, OTHERS = 1000, "(others)"
"""The metrics distinguish up to MAX_PREFIXES prefixes, and count all further prefixes as OTHERS."""
RETRY_SECONDS = 1.0
FAMILIES = (
    ("writes", CounterMetricFamily, "writes", "Number of keys written."),
    ("deletes", CounterMetricFamily, "deletes", "Number of keys deleted."),
    ("bytes", CounterMetricFamily, "written_bytes", "Total size of the keys and values written, in bytes."),
    (
        "growth",
        GaugeMetricFamily,
        "key_growth",
        "Number of keys created minus keys deleted since 'pyetcd top' started.",
    ),
)


@dataclass
class WriteStats:
    """Counters for one prefix.

    ``bytes`` is the number of bytes written. ``growth`` is the number of created keys minus the number of deleted keys.
    """

    writes: int = 0
    deletes: int = 0
    bytes: int = 0
    growth: int = 0

    def count(self, event: Event) -> None:
        if event.type == Event.DELETE:
            self.deletes += 1
            self.growth -= 1
        else:
            self.writes += 1
            self.bytes += len(event.kv.key) + len(event.kv.value)
            # kine does not set the version.
            self.growth += event.kv.version == 1 or 0 < event.kv.create_revision == event.kv.mod_revision


def total(parts: Iterable[WriteStats]) -> WriteStats:
    return WriteStats(*map(sum, zip(*map(astuple, parts), strict=True)))


class WriteCounter:
    """Watches a cluster on a background thread, and counts the writes under each key prefix.

    While the watch is disconnected, the attribute ``problem`` gives the reason.
    """

    def __init__(self, source: ClusterClient) -> None:
        self.source = source
        self.problem = f"{source.endpoint} did not respond"
        self._lock = threading.Lock()
        self._counts, self._totals = defaultdict[str, WriteStats](WriteStats), defaultdict[str, WriteStats](WriteStats)
        self._since = time.monotonic()
        self._has_connected = False
        self._tried = threading.Event()
        threading.Thread(target=self._run, name="watch", daemon=True).start()

    def wait_until_connected(self, seconds: float) -> None:
        """Wait up to ``seconds`` until the watch is established.

        Raises ClusterError if the time runs out, or if the first attempt has failed at every endpoint.
        """
        self._tried.wait(seconds)
        if not self._has_connected:
            raise ClusterError(self.problem)

    def take_counts(self) -> tuple[float, dict[str, WriteStats]]:
        """Return the seconds elapsed and the write statistics collected since the previous call."""
        with self._lock:
            now = time.monotonic()
            seconds, self._since = now - self._since, now
            counts, self._counts = self._counts, defaultdict(WriteStats)
        return seconds, counts

    def totals(self) -> dict[str, WriteStats]:
        """Return the write statistics for each key prefix since this object was created."""
        with self._lock:
            return {prefix: replace(stats) for prefix, stats in self._totals.items()}

    def count(self, events: Iterable[Event]) -> None:
        with self._lock:
            for event in events:
                prefix = prefix_for_key(event.kv.key)
                self._counts[prefix].count(event)
                self._totals[prefix if prefix in self._totals or len(self._totals) < MAX_PREFIXES else OTHERS].count(
                    event
                )

    def _run(self) -> None:
        """Watch all keys and count their changes. This method runs on the background thread.

        The method tries each endpoint once, and returns if none accepts the watch. Once a watch has been established,
        the method reconnects whenever the watch is lost.
        """
        for _ in self.source.endpoints:
            self._watch_until_lost()
        self._tried.set()
        while self._has_connected:
            time.sleep(RETRY_SECONDS)
            self._watch_until_lost()

    def _watch_until_lost(self) -> None:
        endpoint = self.source.endpoint
        try:
            self._watch()
        except (grpc.RpcError, ClusterError, OSError) as error:
            self.problem = f"{endpoint}: {describe_error(error)}"
            if not (isinstance(error, grpc.RpcError) and is_retryable(error)):
                self.source.discard_tokens()  # only if the token may be the cause, because each login is a Raft entry
        self.source.next_endpoint(endpoint)

    def _watch(self) -> None:
        for response in WatchReader(self.source, pause=BATCH_SECONDS):
            if response.canceled:
                raise ClusterUnavailable(
                    "the server canceled the watch: "
                    f"{response.cancel_reason or 'revisions were compacted before the watch received them'}"
                )
            self.problem, self._has_connected = "", True
            self._tried.set()
            self.count(response.events)


class WriteMetrics(Collector):
    def __init__(self, counter: WriteCounter) -> None:
        self._counter = counter

    def collect(self) -> Iterator[Metric]:
        totals = self._counter.totals()
        for field, kind, name, text in FAMILIES:
            family = kind(f"pyetcd_top_{name}", text, labels=["prefix"])
            for prefix, stats in totals.items():
                family.add_metric([prefix], getattr(stats, field))
            yield family
        yield GaugeMetricFamily(
            "pyetcd_top_watching",
            "1 if the watch is connected and changes are being counted, otherwise 0.",
            not self._counter.problem,
        )
