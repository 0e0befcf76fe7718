"""The ``/metrics`` endpoint, which combines all collectors."""

from __future__ import annotations

import gzip
from collections.abc import Iterator

from pyetcd.api.http.response_writer import Done, Request, Response
from pyetcd.operations.metrics.content_negotiation import PROTOBUF, format_for
from pyetcd.operations.metrics.exposition import render
from pyetcd.operations.metrics.metric import Collector, Metric
from pyetcd.operations.metrics.process import ProcessCollector
from pyetcd.operations.metrics.protobuf_exposition import render_protobuf
from pyetcd.operations.metrics.samples import scalar, scalars
from pyetcd.operations.metrics.server_collectors import ConstantCollector


class Metrics:
    """The handler for ``/metrics``, which accepts any HTTP method."""

    def __init__(self, *collectors: Collector) -> None:
        self._collectors = [*collectors, ConstantCollector(), ProcessCollector()]
        self._scrapes = {200: 0, 500: 0, 503: 0}

    def collect(self) -> Iterator[Metric]:
        """Yield the metric families of all collectors."""
        for collector in self._collectors:
            yield from collector.collect()
        yield scalar("promhttp_metric_handler_requests_in_flight", 1)
        yield scalars(
            "promhttp_metric_handler_requests_total",
            (({"code": str(code)}, count) for code, count in self._scrapes.items()),
        )

    def __call__(self, request: Request, done: Done) -> None:
        content_type = format_for(request.headers.get("accept", ""))
        body = (render_protobuf if content_type.startswith(PROTOBUF) else render)(self.collect())
        headers = {"Content-Type": content_type}
        if _accepts_gzip(request.headers.get("accept-encoding", "")):
            body, headers["Content-Encoding"] = gzip.compress(body, compresslevel=1), "gzip"
        self._scrapes[200] += 1
        done(Response(200, body, headers))


def _accepts_gzip(accepted: str) -> bool:
    for part in accepted.lower().split(","):
        name, _, parameters = part.partition(";")
        if name.strip() == "gzip":
            return parameters.replace(" ", "") not in ("q=0", "q=0.0")
    return False
