"""Reports the traffic with each peer, from the transport's counters."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping

from pyetcd.consensus.rafthttp.peer_status import PeerStatus, TransferCounters
from pyetcd.operations.metrics.metric import Collector, Metric
from pyetcd.operations.metrics.samples import histograms, scalars


class PeerCollector(Collector):
    """Reports the peer metrics. As in etcd, each metric family appears only when it has samples.

    Args:
        local_id: The ID of this member.
        peers: A function that returns the status of each peer.
        rejected: A function that returns the number of snapshots that this member has rejected, by sender.
    """

    def __init__(
        self, local_id: int, peers: Callable[[], Iterable[PeerStatus]], rejected: Callable[[], Mapping[str, int]]
    ) -> None:
        self._local_id = f"{local_id:x}"
        self._peers = peers
        self._rejected = rejected

    def collect(self) -> Iterator[Metric]:
        peers = {f"{peer.id:x}": peer for peer in self._peers()}
        contacted = {id: peer for id, peer in peers.items() if peer.active_since is not None or peer.disconnected}
        yield self._per_peer(
            "etcd_network_active_peers", {id: contacted[id].active_since is not None for id in contacted}
        )
        yield self._per_peer(
            "etcd_network_disconnected_peers_total", {id: contacted[id].disconnected for id in contacted}
        )
        yield _nonzero_samples("etcd_network_peer_sent_bytes_total", "To", {id: peers[id].sent_bytes for id in peers})
        yield _nonzero_samples(
            "etcd_network_peer_received_bytes_total", "From", {id: peers[id].received_bytes for id in peers}
        )
        failures = {id: peer.sent_failures for id, peer in peers.items() if peer.sent_failures or id not in contacted}
        yield scalars("etcd_network_peer_sent_failures_total", (({"To": id}, count) for id, count in failures.items()))
        yield histograms(
            "etcd_network_peer_round_trip_time_seconds",
            (({"To": id}, peer.round_trips) for id, peer in peers.items() if peer.round_trips.count),
        )
        yield from _transfers("send", "To", {id: peers[id].sent_snapshots for id in peers}, {})
        yield from _transfers("receive", "From", {id: peers[id].received_snapshots for id in peers}, self._rejected())

    def _per_peer(self, name: str, values: Mapping[str, int]) -> Metric:
        return scalars(name, (({"Local": self._local_id, "Remote": id}, int(value)) for id, value in values.items()))


def _nonzero_samples(name: str, label: str, values: Mapping[str, int]) -> Metric:
    """Return a metric family that contains only the nonzero samples."""
    return scalars(name, (({label: id}, value) for id, value in values.items() if value))


def _transfers(
    direction: str, label: str, transfers: dict[str, TransferCounters], rejected: Mapping[str, int]
) -> Iterator[Metric]:
    name = f"etcd_network_snapshot_{direction}_"
    used = {id: found for id, found in transfers.items() if found.in_flight or found.successes or found.failures}
    yield scalars(f"{name}inflights_total", (({label: id}, found.in_flight) for id, found in used.items()))
    yield _nonzero_samples(f"{name}success", label, {id: found.successes for id, found in used.items()})
    yield _nonzero_samples(f"{name}failures", label, {**rejected, **{id: found.failures for id, found in used.items()}})
    yield histograms(
        f"{name}total_duration_seconds",
        (({label: id}, found.durations) for id, found in used.items() if found.successes),
    )
