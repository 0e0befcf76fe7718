"""The ``go_*`` metrics that Go dashboards expect.

Each metric reports the closest equivalent in this Python process, or 0.
"""

from __future__ import annotations

import gc
import os
import resource
import sys
import threading
import time
from collections import deque
from collections.abc import Iterator
from functools import cache

from pyetcd.operations.metrics.metric import Collector, Metric
from pyetcd.operations.metrics.metric_definitions import GO_RUNTIME
from pyetcd.operations.metrics.samples import family, scalar

_RECENT_PAUSES = 256
"""The number of recent pauses from which the quantiles are computed."""
_NO_LIMIT = float(2**63 - 1)


class GcPauses:
    """Measures the pauses of Python's garbage collector. An instance is registered in ``gc.callbacks``."""

    def __init__(self) -> None:
        self.recent: deque[float] = deque(maxlen=_RECENT_PAUSES)
        self.count = 0
        self.total = 0.0
        self.last = 0.0
        self._began = 0.0

    def __call__(self, phase: str, info: dict[str, int]) -> None:
        if phase == "start":
            self._began = time.perf_counter()
            return
        pause = time.perf_counter() - self._began
        self.recent.append(pause)
        self.count += 1
        self.total += pause
        self.last = time.time()

    def summary(self, name: str) -> Metric:
        metric, ordered = family(name), sorted(self.recent) or [0.0]
        for quantile in (0, 0.25, 0.5, 0.75, 1):
            value = ordered[round(quantile * (len(ordered) - 1))]
            metric.add_sample(name, {"quantile": str(quantile)}, value)
        metric.add_sample(f"{name}_sum", {}, self.total)
        metric.add_sample(f"{name}_count", {}, self.count)
        return metric


@cache
def gc_pauses() -> GcPauses:
    """Return the object that measures garbage collection pauses. The first call starts the measurement.

    Every call returns the same object, because all servers in a process share one garbage collector.
    """
    pauses = GcPauses()
    gc.callbacks.append(pauses)
    return pauses


class RuntimeCollector(Collector):
    def __init__(self, interpreter: str) -> None:
        self._interpreter = interpreter
        self.pauses = gc_pauses()

    def collect(self) -> Iterator[Metric]:
        yield self.pauses.summary("go_gc_duration_seconds")
        yield scalar("go_info", 1, {"version": self._interpreter})
        values = self._values()
        for name in GO_RUNTIME:
            if name not in ("go_gc_duration_seconds", "go_info"):
                yield scalar(name, values.get(name, 0))

    def _values(self) -> dict[str, float]:
        status = process_status()
        resident, data, stack = (status.get(key, 0) * 1024 for key in ("RssAnon", "VmData", "VmStk"))
        limit, _ = resource.getrlimit(resource.RLIMIT_AS)
        return {
            "go_gc_gomemlimit_bytes": _NO_LIMIT if limit < 0 else limit,
            "go_goroutines": threading.active_count(),
            "go_threads": status.get("Threads", 0),
            "go_memstats_alloc_bytes": resident,
            "go_memstats_alloc_bytes_total": resident,
            "go_memstats_heap_alloc_bytes": resident,
            "go_memstats_heap_inuse_bytes": resident,
            "go_memstats_heap_sys_bytes": data,
            "go_memstats_heap_idle_bytes": max(0, data - resident),
            "go_memstats_heap_objects": sys.getallocatedblocks(),
            "go_memstats_last_gc_time_seconds": self.pauses.last,
            "go_memstats_stack_inuse_bytes": stack,
            "go_memstats_stack_sys_bytes": stack,
            "go_memstats_sys_bytes": data + stack,
            "go_sched_gomaxprocs_threads": os.cpu_count() or 1,
        }


def process_status() -> dict[str, int]:
    """Return the numeric fields of /proc/self/status, with sizes in KiB. The result is empty if the file is missing."""
    try:
        with open("/proc/self/status") as file:
            rows = [line.split() for line in file]
    except OSError:
        return {}
    return {row[0].rstrip(":"): int(row[1]) for row in rows if len(row) > 1 and row[1].isdigit()}
