"""Helpers for tests that plant a bug and expect the simulation to find that bug."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from pyetcd.consensus.raft import Ready
from tests.simulation.node import ObservedWal
from tests.simulation.seeds import find_violation


def first_violation(generate_script: Callable[[int], list[str]], seeds: Iterable[int]) -> str:
    """Return the message of the first violation that the seeds produce, or "" if all seeds pass."""
    return next((str(found) for seed in seeds if (found := find_violation(generate_script(seed)))), "")


def acknowledge_before_write(log: ObservedWal, ready: Ready, done: Any) -> None:
    """A faulty replacement for the WAL wrapper's ``save``, which reports success before the entries are written."""
    log.node.history.logged(log.node, ready)
    log.node.loop.soon(done, None)
    log.wal.save(ready, lambda error: None)
