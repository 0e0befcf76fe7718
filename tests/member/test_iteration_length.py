"""No event loop iteration grows with the number of keys in a request.

The test uses the real backend, and a clock that advances with each executed line of Python.
tests/bench/request_growth.py measures the CPU time of the same requests.
"""

from __future__ import annotations

import gc
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from pyetcd.pb import rpc_pb2 as rpc
from pyetcd.server.process.serve import freeze_garbage_collector
from pyetcd.storage.rocksdb_backend import RocksBackend
from tests.api.rpc.watch_member import WatchMember
from tests.line_counter import LineCounter

KEYS = 40_000
SECONDS_PER_LINE = 1e-7
FAIR = 8
"""The longest iteration may take at most 1/FAIR of the total time of a request."""


def ranged(request: Any, **fields: Any) -> Any:
    """Set the range of ``request`` to all keys, and return the request."""
    for name, value in {"key": b"k", "range_end": b"l", **fields}.items():
        setattr(request, name, value)
    return request


def transaction(*operations: str) -> rpc.TxnRequest:
    request = rpc.TxnRequest()
    ranged(request.compare.add(), target=1, result=1, create_revision=0)
    for operation in operations:
        if operation == "sorted":
            ranged(request.success.add().request_range, sort_order=2, sort_target=4, limit=1)
        else:
            ranged(request.success.add().request_delete_range, prev_kv=True)
    request.success.add().request_put.key = b"done"
    return request


REQUESTS: dict[str, tuple[str, Any]] = {
    "delete": ("delete_range", ranged(rpc.DeleteRangeRequest())),
    "delete with what was there": ("delete_range", ranged(rpc.DeleteRangeRequest(), prev_kv=True)),
    "watched delete": ("delete_range", ranged(rpc.DeleteRangeRequest())),
    "revoke": ("lease_revoke", rpc.LeaseRevokeRequest(ID=5)),
    "compare": ("txn", transaction()),
    "sorted range": ("txn", transaction("sorted")),
    "delete in a transaction": ("txn", transaction("delete")),
}


@contextmanager
def member_with_keys(directory: Path | str, now: Callable[[], float]) -> Iterator[WatchMember]:
    thresholds = gc.get_threshold()
    backend = RocksBackend(str(directory))
    served = WatchMember(backend, now)
    served.grant(5, 60)
    for at in range(KEYS):
        served.member.store.put(b"k%07d" % at, b"v" * 50, 5)
        served.member.lessor.attach(5, b"k%07d" % at)
    backend.commit()
    gc.collect()
    freeze_garbage_collector()
    try:
        yield served
    finally:
        gc.set_threshold(*thresholds)
        gc.unfreeze()
        backend.abandon()


def turns(served: WatchMember, clock: Callable[[], float]) -> list[float]:
    """Run until the event loop is idle. Return the seconds of each iteration."""
    loop, spent = served.world.loop, []
    while loop.turns or served.world.log.waiting:
        if not loop.turns:
            served.world.log.complete()
        began = clock()
        for _ in range(len(loop.turns)):
            loop.turns.popleft()()
        spent.append(clock() - began)
    return spent


def iteration_lengths(served: WatchMember, name: str, clock: Callable[[], float]) -> list[float]:
    field, request = REQUESTS[name]
    if name.startswith("watched"):
        session, call = served.watch()
        served.create(session, b"k", range_end=b"l", prev_kv=True)
        call.send_pieces = lambda pieces: None  # excludes the cost of sending from the measurement
    results: list[Any] = []
    served.member.propose(field, request.SerializeToString(), request, results.append)
    spent = turns(served, clock)
    assert results and not served.world.crashes
    return spent


@pytest.mark.all
@pytest.mark.parametrize("name", REQUESTS)
def test_applying_a_large_request_is_spread_over_many_short_event_loop_iterations(tmp_path: Path, name: str) -> None:
    counter = LineCounter()

    def now() -> float:
        return counter.lines * SECONDS_PER_LINE

    with member_with_keys(tmp_path, now) as served, counter:
        spent = iteration_lengths(served, name, now)
    assert max(spent) < sum(spent) / FAIR
