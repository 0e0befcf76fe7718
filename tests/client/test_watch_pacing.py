"""A busy asyncio consumer lets the shared stream deliver its backlog."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from pyetcd.client.aio import watch_pacing
from pyetcd.client.aio.transport import PacedQueue


async def polls_in_two_responses(monkeypatch, busy, arrivals, *, is_own=False):
    """Each poll takes 1.1 ms, and receives the next number of responses in ``arrivals``."""
    polls, arrivals = [], iter(arrivals)
    pacer = watch_pacing.WatchPacer(lambda: sum(polls))

    async def sleep(_):
        polls.append(0.0011)
        pacer.received += next(arrivals, 0)

    monkeypatch.setattr(watch_pacing, "asyncio", SimpleNamespace(sleep=sleep))
    polls.append(1)
    for _ in range(2):
        await pacer.pause_if_due(busy, lambda: pacer.received * is_own)
    return len(polls) - 1


@pytest.mark.asyncio
@pytest.mark.parametrize(("busy", "backlog", "polls"), [(0, 99, 0), (0.006, 0, 4), (0.006, 3, 6), (60, 99, 20)])
async def test_busy_consumer_pauses_until_the_stream_is_quiet_or_its_time_is_up(monkeypatch, busy, backlog, polls):
    assert await polls_in_two_responses(monkeypatch, busy, [1] * backlog) == polls


@pytest.mark.asyncio
async def test_pause_continues_if_other_consumers_delay_the_first_responses(monkeypatch):
    assert await polls_in_two_responses(monkeypatch, 0.006, [0, 0, 0, *[1] * 99]) == 20


@pytest.mark.asyncio
async def test_consumer_whose_own_backlog_grows_quickly_pauses_after_each_response(monkeypatch):
    assert await polls_in_two_responses(monkeypatch, 0.006, [1] * 99, is_own=True) == 40


@pytest.mark.asyncio
@pytest.mark.parametrize(("seconds", "expected"), [(0.006, 0.006), (0.0005, 0)])
async def test_work_that_a_consumer_passes_to_another_task_counts_as_busy_time(seconds, expected):
    clock = []
    pacer = Mock(now=lambda: sum(clock), pause_if_due=AsyncMock())
    queue = PacedQueue(pacer)

    async def work():
        clock.append(seconds)

    for _ in range(3):
        queue.put(b"response")
    await queue.get(60)
    task = asyncio.create_task(work())
    await queue.get(60)
    for _ in range(watch_pacing.HANDOVER_ITERATIONS):
        await asyncio.sleep(0)
    await queue.get(60)
    assert task.done() and pacer.pause_if_due.call_args.args[0] == expected


@pytest.mark.asyncio
async def test_canceled_pause_does_not_start_again_but_later_work_is_still_paced():
    clock = []
    pacer = watch_pacing.WatchPacer(lambda: sum(clock))
    pacer._pause, queue = AsyncMock(side_effect=asyncio.CancelledError), PacedQueue(pacer)
    for _ in range(2):
        queue.put(b"response")
        assert await queue.get(60) == b"response"
        for _ in range(watch_pacing.HANDOVER_ITERATIONS):
            await asyncio.sleep(0)
        clock.append(1)
        with pytest.raises(asyncio.CancelledError):
            await queue.get(60)
        clock.append(1)
