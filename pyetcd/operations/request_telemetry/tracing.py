"""Implements --enable-distributed-tracing, which sends requests as OpenTelemetry spans to an OTLP collector.

This requires ``pyetcd-server[tracing]``. A span is created after its request has finished, with the recorded times. A
unary KV or Lease request also gets a child span with etcd's operation name and attributes.

The client's ``traceparent`` header determines whether a request is sampled. Requests without that header are sampled at
the rate that --distributed-tracing-sampling-rate sets. No data is kept for requests that are not sampled.
"""

from __future__ import annotations

import os
import threading
import time
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.state.apply import txn
from pyetcd.transport.http2.call_observer import ObservedCall

if TYPE_CHECKING:
    from opentelemetry.sdk.trace import TracerProvider

_MILLION = 1_000_000
_SCOPE = "go.etcd.io/etcd"
_SHUTDOWN_TIMEOUT = 2.0
"""Seconds to wait at shutdown for the last spans to be sent."""
Attributes = Mapping[str, str | int | bool]


def open_provider(address: str, service: str, instance: str, rate: int) -> TracerProvider:
    """Return an OpenTelemetry tracer provider that exports spans to the OTLP collector at ``address``.

    ``rate`` is the sampling rate for new traces, from 0 (no traces) to 1,000,000 (all traces).
    """
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")  # otherwise gRPC's C core also writes to standard error
    from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter
    from opentelemetry.sdk.resources import Resource
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import BatchSpanProcessor
    from opentelemetry.sdk.trace.sampling import ALWAYS_OFF, ParentBased, TraceIdRatioBased

    sampler = ParentBased(TraceIdRatioBased(rate / _MILLION) if rate else ALWAYS_OFF)
    resource = {"service.name": service} | ({"service.instance.id": instance} if instance else {})
    provider = TracerProvider(sampler=sampler, resource=Resource.create(resource), shutdown_on_exit=False)
    provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter(endpoint=address, insecure=True)))
    return provider


class RequestTracer:
    """Creates a trace span for each finished gRPC request.

    A unary KV or Lease request also gets a child span that describes the operation.
    """

    def __init__(self, provider: TracerProvider) -> None:
        from opentelemetry.trace import SpanKind, Status, StatusCode
        from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

        self._provider = provider
        self._tracer = provider.get_tracer(_SCOPE)
        self._server = SpanKind.SERVER
        self._failed = Status(StatusCode.ERROR)
        self._extract = TraceContextTextMapPropagator().extract

    def ended(self, seen: ObservedCall, seconds: float, code: int, size: int, body: bytes | None) -> None:
        from opentelemetry.trace import set_span_in_context

        end = time.time_ns()
        start = end - int(seconds * 1e9)
        service, _, name = seen.method.path[1:].decode().partition("/")
        span = self._tracer.start_span(
            f"{service}/{name}",
            context=self._extract(_headers(seen)),
            kind=self._server,
            start_time=start,
            attributes={
                "rpc.system": "grpc", "rpc.service": service, "rpc.method": name, "rpc.grpc.status_code": code,
                "network.peer.address": seen.call.peer,
            },
        )  # fmt: skip
        if span.is_recording():
            if code not in (0, 1, 3, 5, 6, 7, 8, 9, 10, 11, 16):  # a server error by gRPC's conventions
                span.set_status(self._failed)
            operation = _OPERATIONS.get(seen.method.path)
            if operation is not None:
                child_name, decode, describe = operation
                attributes = describe(decode(seen.message) if isinstance(seen.message, bytes) else seen.message)
                child = self._tracer.start_span(
                    child_name, context=set_span_in_context(span), start_time=start, attributes=attributes
                )
                child.end(end)
        span.end(end)

    def close(self) -> None:
        """Send the pending spans, but wait only briefly, because the collector may be unavailable."""
        sender = threading.Thread(target=self._provider.shutdown, name="tracing", daemon=True)
        sender.start()
        sender.join(_SHUTDOWN_TIMEOUT)


def _headers(seen: ObservedCall) -> dict[str, str]:
    return {
        name.decode("latin-1"): value.decode("latin-1")
        for name, value in seen.call.metadata.items()
        if name in (b"traceparent", b"tracestate")
    }


def _text(key: bytes) -> str:
    return key.decode("utf-8", "replace")


def _range(r: Any) -> Attributes:
    return {
        "range_begin": _text(r.key), "range_end": _text(r.range_end), "rev": r.revision, "limit": r.limit,
        "count_only": r.count_only, "keys_only": r.keys_only,
    }  # fmt: skip


def _delete(r: Any) -> Attributes:
    return {"range_begin": _text(r.key), "range_end": _text(r.range_end)}


_KEYED = ("put", "range", "delete_range")


def _txn(r: Any) -> Attributes:
    """Return the span attributes of the TxnRequest ``r``.

    The attributes include:

    - ``compare_first_key``: The first nonempty key in the comparisons.
    - ``success_first_key``: The first nonempty key in the success branch.
    - ``success_first_lease``: The lease of the first put in the success branch, or -1 if the branch has no put.
    """
    kinds = [(op.WhichOneof("request") or "").removeprefix("request_") for op in r.success]
    keys = [getattr(op, f"request_{kind}").key for op, kind in zip(r.success, kinds, strict=True) if kind in _KEYED]
    leases = [op.request_put.lease for op, kind in zip(r.success, kinds, strict=True) if kind == "put"]
    return {
        "compare_first_key": _text(next((c.key for c in r.compare if c.key), b"")),
        "success_first_key": _text(next((key for key in keys if key), b"")),
        "success_first_type": next((kind for kind in kinds if kind), ""),
        "success_first_lease": leases[0] if leases else -1,
        "compare_len": len(r.compare),
        "success_len": len(r.success),
        "failure_len": len(r.failure),
        "read_only": txn.is_read_only(r),
    }


_OPERATIONS: dict[bytes, tuple[str, Callable[[bytes], Any], Callable[[Any], Attributes]]] = {
    b"/etcdserverpb.KV/Range": ("range", rpc.RangeRequest.FromString, _range),
    b"/etcdserverpb.KV/RangeStream": ("range_streaming", rpc.RangeRequest.FromString, _range),
    b"/etcdserverpb.KV/Put": ("put", rpc.PutRequest.FromString, lambda r: {"key": _text(r.key)}),
    b"/etcdserverpb.KV/DeleteRange": ("delete_range", rpc.DeleteRangeRequest.FromString, _delete),
    b"/etcdserverpb.KV/Txn": ("txn", rpc.TxnRequest.FromString, _txn),
    b"/etcdserverpb.KV/Compact": (
        "compact",
        rpc.CompactionRequest.FromString,
        lambda r: {"is_physical": r.physical, "rev": r.revision},
    ),
    b"/etcdserverpb.Lease/LeaseGrant": (
        "lease_grant",
        rpc.LeaseGrantRequest.FromString,
        lambda r: {"id": r.ID, "ttl": r.TTL},
    ),
    b"/etcdserverpb.Lease/LeaseRevoke": (
        "lease_revoke",
        rpc.LeaseRevokeRequest.FromString,
        lambda r: {"id": r.ID},
    ),
}
