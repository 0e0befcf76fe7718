"""A busy asyncio consumer lets the shared stream deliver its backlog."""

from types import SimpleNamespace

import pytest

from pyetcd.client.aio import watch_pacing


@pytest.mark.asyncio
@pytest.mark.parametrize(("busy", "backlog", "sleeps"), [(0, 1000, 0), (0.006, 0, 1), (0.006, 3, 4), (0.006, 1000, 7)])
async def test_busy_consumer_pauses_until_the_stream_is_quiet_or_its_time_is_up(monkeypatch, busy, backlog, sleeps):
    slept = []
    pacer = watch_pacing.WatchPacer(lambda: sum(slept))

    async def sleep(seconds):
        slept.append(seconds)
        pacer.received = min(pacer.received + 1, backlog)

    monkeypatch.setattr(watch_pacing, "asyncio", SimpleNamespace(sleep=sleep))
    slept.append(1)
    for _ in range(2):
        await pacer.pause_if_due(busy)
    assert len(slept) - 1 == sleeps
