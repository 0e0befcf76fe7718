"""Serves ``/debug/pprof/heap``, which reports the memory usage of the server.

With ``?seconds=N``, the response shows the memory that is allocated during the next N seconds and is not freed. Without
that parameter, the handler counts the objects that the garbage collector tracks. The server does no other work during
the count. Objects that were loaded at startup are excluded from garbage collection (gc.freeze) and are not counted.
"""

from __future__ import annotations

import gc
import sys
import tracemalloc
from collections import Counter
from collections.abc import Callable

from pyetcd.api.http.response_writer import TEXT, Done, Request, Response
from pyetcd.operations.metrics.go_runtime import process_status

_MAX_LINES = 100
_MAX_SECONDS = 3600.0
_BUSY = "Could not enable heap profiling: the heap profiler is already in use\n"


class HeapProfiler:
    """The handler for ``/debug/pprof/heap``, which records one heap profile at a time.

    ``call_later`` schedules a callback on the event loop's thread.
    """

    def __init__(self, call_later: Callable[[float, Callable[[], object]], object]) -> None:
        self._call_later = call_later

    def __call__(self, request: Request, done: Done) -> None:
        seconds = _seconds(request)
        if not seconds:
            done(_text(200, object_report()))
        elif tracemalloc.is_tracing():
            done(_text(500, _BUSY))
        else:
            tracemalloc.start()
            self._call_later(seconds, lambda: self._end(done))

    def _end(self, done: Done) -> None:
        snapshot = tracemalloc.take_snapshot()
        tracemalloc.stop()
        lines = [f"{each.size:>12} B {each.count:>9} x {each.traceback}" for each in snapshot.statistics("lineno")]
        done(_text(200, "memory allocated and not freed, by source line:\n" + "\n".join(lines[:_MAX_LINES]) + "\n"))


def object_report() -> str:
    """Return a text report with the memory usage of the process and the number of objects of each type."""
    status = process_status()
    head = [f"{name}: {status.get(name, 0)} KiB" for name in ("VmRSS", "RssAnon", "VmData")]
    head.append(f"allocated memory blocks: {sys.getallocatedblocks()}")
    head.append(f"frozen objects: {gc.get_freeze_count()}; garbage collector statistics: {gc.get_stats()}")
    counts = Counter(type(each).__qualname__ for each in gc.get_objects())
    rows = [f"{count:>12} {name}" for name, count in counts.most_common(_MAX_LINES)]
    return "\n".join([*head, "", "objects by type:", *rows, ""])


def _seconds(request: Request) -> float:
    try:
        return min(max(float(request.values("seconds")[0]), 0.0), _MAX_SECONDS)
    except (IndexError, ValueError):
        return 0.0


def _text(code: int, body: str) -> Response:
    return Response(code, body.encode(), {"Content-Type": TEXT, "X-Content-Type-Options": "nosniff"})
