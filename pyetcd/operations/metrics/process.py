"""The ``process_*`` and ``os_fd_*`` metrics, which the operating system reports for this process."""

from __future__ import annotations

import os
import resource
from collections.abc import Iterator

from prometheus_client.process_collector import ProcessCollector as Standard

from pyetcd.operations.metrics.metric import Collector, Metric
from pyetcd.operations.metrics.samples import FAMILIES, scalar

_UNLIMITED = float(2**64 - 1)


class ProcessCollector(Collector):
    """Reports the resource usage of this process under the metric names that etcd uses.

    prometheus_client's process collector provides some of these metrics, and this class adds the others.
    """

    def __init__(self) -> None:
        self._standard = Standard(registry=None)

    def collect(self) -> Iterator[Metric]:
        for metric in self._standard.collect():
            for sample in metric.samples:
                if sample.name in FAMILIES:
                    yield scalar(sample.name, sample.value)
        soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        yield scalar("os_fd_limit", soft)
        yield scalar("os_fd_used", len(os.listdir("/proc/self/fd")) if os.path.isdir("/proc/self/fd") else 0)
        max_memory, _ = resource.getrlimit(resource.RLIMIT_AS)
        yield scalar("process_virtual_memory_max_bytes", _UNLIMITED if max_memory < 0 else max_memory)
        received, sent = _network_bytes()
        yield scalar("process_network_receive_bytes_total", received)
        yield scalar("process_network_transmit_bytes_total", sent)


def _network_bytes() -> tuple[int, int]:
    """Return ``(bytes received, bytes sent)`` over the network, or ``(0, 0)`` if the numbers are unavailable."""
    # Go's Prometheus library also reads these numbers from the kernel's IpExt counters.
    try:
        with open("/proc/self/net/netstat") as file:
            rows = [line.split() for line in file if line.startswith("IpExt:")]
    except OSError:
        return 0, 0
    found = dict(zip(rows[0], rows[1], strict=False)) if len(rows) == 2 else {}
    return int(found.get("InOctets", 0)), int(found.get("OutOctets", 0))
