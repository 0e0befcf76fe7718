"""Request durations by method, in gRPC's histogram buckets, for --metrics=extensive."""

from __future__ import annotations

from collections.abc import Iterable

from pyetcd.base.latency_histogram import Histogram
from pyetcd.transport.http2.call_observer import ObservedCall
from pyetcd.transport.http2.grpc_method import Method

GRPC_BOUNDS = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
"""The default bucket bounds of the Prometheus library, in seconds."""


class CallTimings:
    """Records the duration of each finished gRPC request in a histogram for the request's method.

    As with gRPC's Prometheus interceptor, every method has a histogram even before its first call.
    """

    def __init__(self, methods: Iterable[Method]) -> None:
        self.by_method = {method: Histogram(GRPC_BOUNDS) for method in methods}
        self._by_path = {method.path: timings for method, timings in self.by_method.items()}

    def ended(self, seen: ObservedCall, seconds: float, code: int, size: int, body: bytes | None) -> None:
        self._by_path[seen.method.path].add(seconds)
