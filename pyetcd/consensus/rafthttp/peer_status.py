"""Tracks whether and since when a peer is reachable, and counts its traffic for the metrics."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.base.latency_histogram import Histogram, exponential_buckets
from pyetcd.base.log_interface import LineLog


class TransferCounters:
    """Counts either the snapshots sent or the snapshots received, and records how long the transfers take."""

    def __init__(self) -> None:
        self.in_flight = self.successes = self.failures = 0
        self.durations = Histogram(exponential_buckets(0.1, 10))
        """The durations of successful transfers."""

    def begin(self) -> None:
        self.in_flight += 1

    def end(self, arrived: bool, seconds: float) -> None:
        self.in_flight -= 1
        if arrived:
            self.successes += 1
            self.durations.add(seconds)
        else:
            self.failures += 1


class PeerStatus:
    """The status and the counters of the connections to a peer.

    ``active_since`` is None while the peer is unreachable.
    """

    def __init__(self, id: int, log: LineLog, now: Callable[[], float]) -> None:
        self.id = id
        self.active_since: float | None = None
        self.disconnected = 0
        """The number of times that the peer became unreachable."""
        self.sent_bytes = self.received_bytes = self.sent_failures = 0
        self.round_trips = Histogram(exponential_buckets(0.0001, 16))
        self.sent_snapshots, self.received_snapshots = TransferCounters(), TransferCounters()
        self._log = log
        self._now = now

    def activate(self) -> None:
        """Mark the peer as active, because a connection was established or a message arrived."""
        if self.active_since is None:
            self._log.info("peer became active", peer_id=f"{self.id:x}")
            self.active_since = self._now()

    def deactivate(self, action: str, error: BaseException) -> None:
        """Mark the peer as inactive because ``action`` has failed."""
        if self.active_since is not None:
            text = f"failed to {action} (peer {self.id:x}: {str(error) or type(error).__name__})"
            self._log.warn("peer became inactive (message send to peer failed)", peer_id=f"{self.id:x}", error=text)
            self.active_since = None
            self.disconnected += 1
