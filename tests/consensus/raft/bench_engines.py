"""Benchmarks the CPU time per entry in the Raft engines, without a disk or a state machine. Not run by default.

    python -m pytest tests/consensus/raft/bench_engines.py --benchmark-only --benchmark-timer=time.process_time

The best times for proposals of 256 bytes with one voter are in microseconds per entry. SingleNodeEngine takes 4.4 for
single proposals and 0.5 in batches of 64. ClusterEngine takes 6.9 and 1.2.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import count
from typing import Any

import pytest

from pyetcd.consensus.raft import SingleNodeEngine, bootstrap_entries
from pyetcd.consensus.raft.engine import Engine
from tests.consensus.raft.extension import ClusterEngine

ENTRIES = 6400
KEPT = 5000
FIRST = bootstrap_entries([(1, b"")])
ENGINES: dict[str, Callable[[], Engine]] = {
    "solo": lambda: SingleNodeEngine.bootstrap(1, FIRST),
    "cluster": lambda: ClusterEngine.bootstrap(1, FIRST, chance=lambda below: 0),
}


def process_batches(engine: Engine) -> None:
    while (ready := engine.ready()) is not None:
        engine.persisted(ready)
        if ready.committed:
            engine.applied(ready.committed[-1].index)


@pytest.mark.parametrize("size", [1, 64])
@pytest.mark.parametrize("kind", ENGINES)
def test_benchmark_committing_entries_by_batch_size(benchmark: Any, kind: str, size: int) -> None:
    engine = ENGINES[kind]()
    process_batches(engine)
    engine.campaign()
    process_batches(engine)
    numbers = count()

    def propose() -> None:
        for _ in range(ENTRIES // size):
            engine.propose([(b"%0256d" % next(numbers), None) for _ in range(size)])
            process_batches(engine)
        engine.compact(engine.applied_index - KEPT)

    benchmark(propose)
    assert engine.applied_index > ENTRIES
