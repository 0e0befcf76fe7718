"""Collectors for the durations of member operations, compactions and gRPC calls."""

from __future__ import annotations

from collections.abc import Iterator

from pyetcd.base.latency_histogram import Histogram
from pyetcd.member.compaction_timings import CompactionTimings
from pyetcd.member.latency_metrics import RequestTimings
from pyetcd.operations.metrics.call_timings import CallTimings
from pyetcd.operations.metrics.collectors import is_hidden_until_used, method_labels
from pyetcd.operations.metrics.metric import Collector, Metric
from pyetcd.operations.metrics.samples import histogram, histograms, scalar


class DurationCollector(Collector):
    """Reports the durations of the member's operations, such as reads, as Prometheus metrics."""

    def __init__(self, durations: RequestTimings) -> None:
        self._durations = durations

    def collect(self) -> Iterator[Metric]:
        d = self._durations
        yield scalar("etcd_server_slow_apply_total", d.slow_applies)
        yield histograms(
            "etcd_server_apply_duration_seconds",
            (({"version": "v3", "op": op, "success": _text(ok)}, timings) for op, ok, timings in d.applies()),
        )
        yield from self._reads()
        yield histogram("etcd_debugging_server_watch_send_loop_control_stream_duration_seconds", d.watch_controls)
        yield histogram("etcd_debugging_server_watch_send_loop_progress_duration_seconds", d.watch_progress)
        yield histogram("etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds", d.watch_responses)
        yield histogram("etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds", d.watch_events)
        yield histogram("etcd_mvcc_hash_duration_seconds", d.hashes)
        yield histogram("etcd_mvcc_hash_rev_duration_seconds", d.revision_hashes)
        yield histogram("etcd_disk_backend_snapshot_duration_seconds", d.snapshots)
        yield histogram("etcd_disk_backend_defrag_duration_seconds", d.defragmentations)
        yield scalar("etcd_disk_defrag_inflight", int(d.defragmenting))
        yield scalar("etcd_mvcc_db_open_read_transactions", d.open_snapshots)

    def _reads(self) -> Iterator[Metric]:
        """Yield the histograms ``etcd_server_range_duration_seconds`` and ``etcd_server_request_duration_seconds``.

        Single-key reads on the fast path are not timed individually, so both histograms count them in the lowest
        bucket.
        """
        d = self._durations
        ranges = {success: timings for (_, success), timings in d.ranges.timings.items()}
        requests = dict(d.requests.timings)
        if d.quick_reads.count:
            ranges[True] = _with_fast_reads(ranges.get(True), d, d.ranges.bounds)
            requests["Range", True] = _with_fast_reads(requests.get(("Range", True)), d, d.requests.bounds)
        yield histograms(
            "etcd_server_range_duration_seconds", (({"success": _text(ok)}, timings) for ok, timings in ranges.items())
        )
        yield histograms(
            "etcd_server_request_duration_seconds",
            (({"type": kind, "success": _text(ok)}, timings) for (kind, ok), timings in requests.items()),
        )


def _with_fast_reads(timings: Histogram | None, durations: RequestTimings, bounds: tuple[float, ...]) -> Histogram:
    whole = Histogram(bounds)
    if timings is not None:
        whole.counts, whole.total = list(timings.counts), timings.total
    whole.counts[0] += durations.quick_reads.count
    whole.total += durations.quick_reads.seconds
    return whole


def _text(success: bool) -> str:
    return "true" if success else "false"


class CompactionCollector(Collector):
    def __init__(self, compactions: CompactionTimings) -> None:
        self._compactions = compactions

    def collect(self) -> Iterator[Metric]:
        c = self._compactions
        yield scalar("etcd_debugging_mvcc_db_compaction_keys_total", c.keys)
        yield scalar("etcd_debugging_mvcc_db_compaction_last", int(c.last))
        yield histogram("etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds", c.index_pauses)
        yield histogram("etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds", c.pauses)
        yield histogram("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", c.totals)


class GrpcDurationCollector(Collector):
    """Reports how long gRPC calls take (``grpc_server_handling_seconds``). Used only if --metrics=extensive is set."""

    def __init__(self, calls: CallTimings) -> None:
        self._calls = calls

    def collect(self) -> Iterator[Metric]:
        rows = ((method_labels(method), timings) for method, timings in self._calls.by_method.items())
        yield histograms(
            "grpc_server_handling_seconds",
            ((labels, timings) for labels, timings in rows if timings.count or not is_hidden_until_used(labels)),
        )
