"""Bugs planted on purpose: the simulation has to find them."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from pyetcd.consensus.raft import Ready
from tests.simulation.node import WitnessedLog
from tests.simulation.seeds import violation


def first_violation(script_of: Callable[[int], list[str]], seeds: Iterable[int]) -> str:
    """Return the complaint of the first world in which the planted bug shows."""
    return next((str(found) for seed in seeds if (found := violation(script_of(seed)))), "")


def answer_before_the_write(log: WitnessedLog, ready: Ready, done: Any) -> None:
    """Take the place of WitnessedLog.save, with a bug."""
    log.node.witness.logged(log.node, ready.entries)
    log.node.loop.soon(done, None)
    log.wal.save(ready, lambda error: None)
