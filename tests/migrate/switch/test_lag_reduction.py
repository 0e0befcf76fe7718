"""Clients keep writing while a switch catches up, so one round can leave a long backlog for the pause."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from pyetcd.migrate.switch import procedure


@pytest.mark.parametrize(("replication_rate", "max_lag"), [(200, 25), (100, 1000), (0, 2000)])
def test_preparation_waits_only_while_the_lag_shrinks(monkeypatch, replication_rate, max_lag):
    sleeps = []
    monkeypatch.setattr(procedure, "time", SimpleNamespace(monotonic=lambda: len(sleeps) / 100))
    switch = SimpleNamespace(
        old=SimpleNamespace(revision=lambda: 1000 + len(sleeps)),
        stream=SimpleNamespace(position=lambda: len(sleeps) * replication_rate // 100),
        pause=SimpleNamespace(sleep=sleeps.append),
    )
    procedure.Switch.reduce_lag(switch, 10.0)
    assert switch.old.revision() - switch.stream.position() <= max_lag
    assert len(sleeps) <= 1000
