"""Sets up the logging, the duration histograms and the tracing of requests, according to the configuration."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from typing import Any, Final

from pyetcd.member.latency_metrics import TRACE_THRESHOLD, RequestTimings
from pyetcd.member.proposal import Proposal
from pyetcd.operations.config.config import Config
from pyetcd.operations.logs.catch_logging_errors import log_exceptions
from pyetcd.operations.logs.logger import Level, Logger
from pyetcd.operations.metrics.call_timings import CallTimings
from pyetcd.operations.request_telemetry.request_log import ApplyLogger, RequestStatsLogger, TraceLogger
from pyetcd.transport.http2.call_observer import CallObserver
from pyetcd.transport.http2.grpc_method import Kind, Method

_OBSERVED_WHEN_SLOW: Final = frozenset(
    b"/etcdserverpb.KV/" + name for name in (b"Put", b"Range", b"DeleteRange", b"Txn")
)
"""The hot KV methods, which are observed only when the member or the service reports a slow request."""
_FAST_READ_SECONDS: Final = 0.001
"""An upper bound in seconds for a single-key read. With a lower slow-request threshold, every request is observed."""


def must_time_every_call(config: Config) -> bool:
    """Return whether the server must measure the duration of every request.

    Normally, the server times only a sample of the single-key reads, because they are fast. The result is True if
    --warning-apply-duration or --warning-unary-request-duration is so low that even such a read could count as slow.
    """
    return min(config.warning_apply_duration, config.warning_unary_request_duration) < _FAST_READ_SECONDS


class RequestObservers:
    """Sets up the request logging, duration histograms and tracing that the configuration enables.

    Attributes:
        calls: The object that receives finished requests and passes them on to the log, the histograms and the tracer.
        paths: A set of gRPC method paths. The server must report every request for these methods to ``self.calls``. For
            other methods, the server reports only slow requests.
    """

    def __init__(
        self,
        config: Config,
        log: Logger,
        durations: RequestTimings,
        now: Callable[[], float],
        methods: Collection[Method],
    ) -> None:
        """Set up the features that ``config`` enables. ``methods`` lists all gRPC methods of the server."""
        self._slow_threshold = config.warning_unary_request_duration
        self.calls = CallObserver(now, self._slow_threshold)
        if log.level <= Level.WARN:
            self.calls.add(RequestStatsLogger(log, self._slow_threshold))
            ApplyLogger(log, durations)
        self._timings = CallTimings(methods) if config.metrics == "extensive" else None
        self._spans: Any = _spans(config, log) if config.enable_distributed_tracing else None
        wants_all = [listener for listener in (self._timings, self._spans) if listener is not None]
        for listener in wants_all:
            self.calls.add(listener)
        every_call = bool(wants_all) or log.debugging or must_time_every_call(config)
        self.paths = {method.path for method in methods if every_call or _is_observed_always(method)}
        self._traces = TraceLogger(log)
        durations.slow_threshold = min(TRACE_THRESHOLD, self._slow_threshold)
        durations.on_slow_response = log_exceptions(log, self._on_slow_response)
        durations.on_traced_read = log_exceptions(log, self._traces.trace_read)

    def _on_slow_response(self, proposal: Proposal, seconds: float) -> None:
        self._traces.trace_write(proposal, seconds)
        call = proposal.call
        if seconds > self._slow_threshold and call is not None and call.method.kind is Kind.UNARY:
            self.calls.observe(call, seconds, proposal.message)

    def close(self) -> None:
        """Stop observing requests. Trace spans that have already finished are still exported."""
        if self._spans is not None:
            self._spans.close()

    def collectors(self) -> Iterable[Any]:
        """Return the Prometheus collectors for request durations. There are none unless --metrics=extensive is set."""
        if self._timings is None:
            return []
        # Imported here, so that a server never loads the collectors unless it receives an HTTP request.
        from pyetcd.operations.metrics.duration_collectors import GrpcDurationCollector

        return [GrpcDurationCollector(self._timings)]


def _is_observed_always(method: Method) -> bool:
    return method.kind is Kind.UNARY and method.path not in _OBSERVED_WHEN_SLOW


def _spans(config: Config, log: Logger) -> Any:
    from pyetcd.operations.request_telemetry.tracing import RequestTracer, open_provider

    address, service = config.distributed_tracing_address, config.distributed_tracing_service_name
    instance, rate = config.distributed_tracing_instance_id, config.distributed_tracing_sampling_rate
    provider = open_provider(address, service, instance, rate)
    named = {"address": address, "service-name": service, "service-instance-id": instance, "sampling-rate": rate}
    log.debug("distributed tracing enabled", named)
    log.info("distributed tracing setup enabled")
    return RequestTracer(provider)
