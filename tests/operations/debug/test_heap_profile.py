"""The /debug/pprof/heap endpoint."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.api.http.response_writer import Request, Response
from pyetcd.operations.debug.heap_profile import HeapProfiler


class Marked:
    """A class whose name the test searches for in the profile."""


def test_heap_profile_counts_objects_by_type() -> None:
    kept, answers = [Marked() for _ in range(5000)], list[Response]()
    HeapProfiler(lambda seconds, action: None)(Request("GET", "/debug/pprof/heap"), answers.append)
    lines = answers[0].body.decode().splitlines()
    assert any(line.startswith("VmRSS: ") for line in lines)
    (row,) = (line.split() for line in lines if line.endswith(" Marked"))
    assert int(row[0]) >= len(kept)


def test_heap_profile_reports_allocations_made_during_the_requested_interval() -> None:
    answers: list[Response] = []
    ends: list[tuple[float, Callable[[], object]]] = []
    profiler = HeapProfiler(lambda seconds, end: ends.append((seconds, end)))
    profiler(Request("GET", "/debug/pprof/heap", "seconds=3"), answers.append)
    profiler(Request("GET", "/debug/pprof/heap", "seconds=3"), answers.append)
    assert [answer.code for answer in answers] == [500] and ends[0][0] == 3.0
    kept = [bytearray(1000) for _ in range(1000)]
    ends[0][1]()
    assert answers[1].code == 200 and b"test_heap_profile.py" in answers[1].body and len(kept) == 1000
    profiler(Request("GET", "/debug/pprof/heap", "seconds=-1"), answers.append)
    assert b"objects by type" in answers[2].body
