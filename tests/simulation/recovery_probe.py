"""Runs the server's recovery on a copy of what a power loss would leave of a WAL, while the member keeps running.

A probe costs much less than a crash, which also needs a restart and often an election.
"""

from __future__ import annotations

import shutil
from random import Random
from typing import TYPE_CHECKING

from pyetcd.member.applier import CONSISTENT_INDEX
from pyetcd.state.mvcc.backend import Bucket
from pyetcd.storage.file_ops import FileOps
from pyetcd.storage.recovery import recover
from pyetcd.storage.wal_reader import CorruptWal

if TYPE_CHECKING:
    from tests.simulation.node import Node

DELAY = 0.00005  # shorter than any sync, so that a write that has just begun is still in progress


def schedule_probe(node: Node) -> None:
    loop = node.loop
    node.clock.at(node.clock.time + DELAY, lambda: loop.run_on(loop, lambda: _probe(node)))


def _probe(node: Node) -> None:
    if node.has_corrupt_wal or node.clock.time < node.opened_at:
        return
    copy = node.disk.directory.with_name("probe")
    shutil.rmtree(copy, ignore_errors=True)
    copy.mkdir()
    for name, content in node.disk.after_power_cut(node.clock.time, Random(node.disk.operations)).items():
        if name.startswith("wal/") and name.endswith(".wal"):
            (copy / name.removeprefix("wal/")).write_bytes(content)
    applied = node.backend.flushed_index()
    if node.accepted is not None:
        applied = int.from_bytes(node.accepted.get(Bucket.META, CONSISTENT_INDEX) or b"")
    try:
        node.history.check_recovery(node, applied, recover(str(copy), applied, FileOps(durable=False)))
    except CorruptWal as error:
        node.history.report(f"member {node.name} would not restart after a power loss: {error}")
