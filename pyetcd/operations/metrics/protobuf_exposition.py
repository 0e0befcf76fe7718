"""Writes metrics in the Prometheus protobuf format, which scrapers request when they want native histograms.

Each metric family is a length-prefixed ``io.prometheus.client.MetricFamily`` message. This module encodes the messages
itself, without a library.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import groupby
from struct import pack

from prometheus_client.samples import Sample

from pyetcd.operations.metrics.metric import Metric
from pyetcd.pb.varint import varint

_TYPES = {"counter": 0, "gauge": 1, "summary": 2, "unknown": 3, "histogram": 4}
_VALUE_FIELDS = {"counter": 3, "gauge": 2, "unknown": 5}  # field numbers in Metric; each has its value in field 1
_SUMMARY, _HISTOGRAM = 4, 7


def render_protobuf(metrics: Iterable[Metric]) -> bytes:
    """Encode ``metrics`` in the protobuf format, sorted by name. Metrics without samples are omitted."""
    families = [_family(each) for each in sorted(metrics, key=lambda metric: metric.name) if each.values]
    return b"".join(varint(len(body)) + body for body in families)


def _family(metric: Metric) -> bytes:
    head = _text(1, metric.name) + _text(2, metric.documentation) + b"\x18" + varint(_TYPES[metric.type])
    return head + b"".join(_bytes(4, body) for body in _metrics(metric))


def _metrics(metric: Metric) -> Iterator[bytes]:
    if metric.type in _VALUE_FIELDS:
        for sample in sorted(metric.samples, key=lambda sample: [value for _, value in sorted(sample.labels.items())]):
            yield _labels(sample.labels) + _bytes(_VALUE_FIELDS[metric.type], _double(1, sample.value))
        return
    field, bound_label = (_HISTOGRAM, "le") if metric.type == "histogram" else (_SUMMARY, "quantile")
    for labels, samples in groupby(metric.samples, lambda sample: _labels(sample.labels, bound_label)):
        yield labels + _bytes(field, b"".join(_encode_sample(metric.name, sample, bound_label) for sample in samples))


def _encode_sample(name: str, sample: Sample, bound_label: str) -> bytes:
    """Encode one sample of a histogram or a summary as a field of the protobuf Histogram or Summary message.

    ``bound_label`` is "le" for a histogram and "quantile" for a summary. For a histogram's +Inf bucket, the result is
    empty, because that bucket equals the total count.
    """
    if sample.name == f"{name}_count":
        return b"\x08" + varint(int(sample.value))
    if sample.name == f"{name}_sum":
        return _double(2, sample.value)
    bound = float(sample.labels[bound_label])
    if bound_label == "quantile":
        return _bytes(3, _double(1, bound) + _double(2, sample.value))
    return b"" if bound == float("inf") else _bytes(3, b"\x08" + varint(int(sample.value)) + _double(2, bound))


def _labels(labels: dict[str, str], without: str = "") -> bytes:
    pairs = sorted((name, value) for name, value in labels.items() if name != without)
    return b"".join(_bytes(1, _text(1, name) + _text(2, value)) for name, value in pairs)


def _bytes(field: int, body: bytes) -> bytes:
    return varint(field << 3 | 2) + varint(len(body)) + body


def _text(field: int, text: str) -> bytes:
    return _bytes(field, text.encode())


def _double(field: int, value: float) -> bytes:
    return varint(field << 3 | 1) + pack("<d", value)
