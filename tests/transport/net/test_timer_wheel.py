"""The timer wheel on a simulated clock."""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from pyetcd.transport.net.timer_wheel import GRANULARITY, TimerWheel


class Clock:
    """An event loop whose clock the test advances manually."""

    def __init__(self) -> None:
        self.time = 0.0
        self.timers: list[tuple[float, Callable[[], None]]] = []

    def now(self) -> float:
        return self.time

    def soon(self, callback: Callable[[], None]) -> None:
        raise AssertionError

    def later(self, delay: float, callback: Callable[[], None]) -> Callable[[], None]:
        timer = (self.time + delay, callback)
        self.timers.append(timer)
        return lambda: self.timers.remove(timer) if timer in self.timers else None

    def advance(self, until: float) -> None:
        while self.timers and min(self.timers)[0] <= until:
            timer = min(self.timers, key=lambda timer: timer[0])
            self.timers.remove(timer)
            self.time = timer[0]
            timer[1]()
        self.time = until


class Sleeper:
    def __init__(self) -> None:
        self.wake_scheduled = inf
        self.ticks: list[float] = []

    def tick(self, now: float) -> None:
        self.ticks.append(now)


def test_many_scheduled_callbacks_fire_on_time_using_one_event_loop_timer() -> None:
    clock = Clock()
    wheel = TimerWheel(clock)
    sleepers = [Sleeper() for _ in range(100)]
    for number, sleeper in enumerate(sleepers):
        wheel.schedule(sleeper, 5.0 - number / 50)
        assert len(clock.timers) == 1
    clock.advance(10.0)
    for number, sleeper in enumerate(sleepers):
        asked = 5.0 - number / 50
        assert len(sleeper.ticks) == 1 and asked <= sleeper.ticks[0] <= asked + 2 * GRANULARITY


def test_rescheduling_a_callback_replaces_its_earlier_time() -> None:
    clock = Clock()
    wheel = TimerWheel(clock)
    sleeper = Sleeper()
    for at in (7.0, 3.0, 5.0):
        wheel.schedule(sleeper, at)
    clock.advance(4.0)
    assert sleeper.ticks == []
    clock.advance(10.0)
    assert len(sleeper.ticks) == 1


def test_canceled_timer_is_removed_and_never_fires() -> None:
    clock = Clock()
    wheel = TimerWheel(clock)
    sleeper = Sleeper()
    wheel.schedule(sleeper, 7200.0)
    wheel.unschedule(sleeper)
    assert not any(wheel._buckets.values()) and sleeper.wake_scheduled == inf
    clock.advance(8000.0)
    assert sleeper.ticks == []
