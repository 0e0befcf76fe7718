"""A WAL write that takes more than a second is reported (docs/protocol/logs-and-metrics.md#lines-about-slowness)."""

from __future__ import annotations

from itertools import count
from pathlib import Path

import pytest

from pyetcd.consensus.raft.wal_records import Entry, HardState
from tests.storage.stepped import SteppedLog


@pytest.mark.parametrize(("seconds", "expected"), [(0.5, []), (1.5, [1.5])])
def test_wal_write_is_reported_as_slow_only_above_one_second(
    seconds: float, expected: list[float], tmp_path: Path
) -> None:
    log = SteppedLog(tmp_path / "wal", now=count(0.0, seconds).__next__)
    reported: list[float] = []
    log.wal.on_slow_sync = reported.append
    log.save(Entry(1, 1, 0, b"data"), state=HardState(1, 0, 0))
    log.close()
    assert reported == expected
