"""Decodes the Prometheus protobuf format.

Only the fields of io.prometheus.client.MetricFamily that etcd uses are defined.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

_DOUBLE, _UINT64, _INT32, _MESSAGE, _STRING = 1, 4, 5, 11, 9
_MESSAGES: dict[str, tuple[tuple[str, int, int | str], ...]] = {
    "LabelPair": (("name", 1, _STRING), ("value", 2, _STRING)),
    "Value": (("value", 1, _DOUBLE),),
    "Quantile": (("quantile", 1, _DOUBLE), ("value", 2, _DOUBLE)),
    "Summary": (("sample_count", 1, _UINT64), ("sample_sum", 2, _DOUBLE), ("quantile", 3, "Quantile")),
    "Bucket": (("cumulative_count", 1, _UINT64), ("upper_bound", 2, _DOUBLE)),
    "Histogram": (("sample_count", 1, _UINT64), ("sample_sum", 2, _DOUBLE), ("bucket", 3, "Bucket")),
    "Metric": (
        ("label", 1, "LabelPair"),
        ("gauge", 2, "Value"),
        ("counter", 3, "Value"),
        ("summary", 4, "Summary"),
        ("untyped", 5, "Value"),
        ("histogram", 7, "Histogram"),
    ),
    "MetricFamily": (("name", 1, _STRING), ("help", 2, _STRING), ("type", 3, _INT32), ("metric", 4, "Metric")),
}
_REPEATED = {"label", "quantile", "bucket", "metric"}


def _metric_family() -> Any:
    file = descriptor_pb2.FileDescriptorProto(name="metrics.proto", package="test", syntax="proto2")
    for name, fields in _MESSAGES.items():
        message = file.message_type.add(name=name)
        for field, number, kind in fields:
            label = 3 if field in _REPEATED and isinstance(kind, str) else 1
            added = message.field.add(name=field, number=number, label=label)  # type: ignore[arg-type]
            added.type = _MESSAGE if isinstance(kind, str) else kind  # type: ignore[assignment]
            if isinstance(kind, str):
                added.type_name = f".test.{kind}"
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)  # type: ignore[no-untyped-call]
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("test.MetricFamily"))


MetricFamily = _metric_family()


def families(body: bytes) -> Iterator[Any]:
    """Yield the length-prefixed messages of a response."""
    at = 0
    while at < len(body):
        size = shift = 0
        while True:
            byte = body[at]
            size |= (byte & 0x7F) << shift
            at, shift = at + 1, shift + 7
            if byte < 0x80:
                break
        yield MetricFamily.FromString(body[at : at + size])
        at += size
