"""One time for a whole world, and the threads of its processes, whose clocks run before it while they work."""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Callable
from functools import partial
from itertools import count

Action = Callable[[], object]


class Killed(BaseException):
    """The process ends in the middle of its work; no ``except Exception`` may stop that."""


class Clock:
    """Simulated seconds with their actions; equal moments keep the order in which they were asked for."""

    def __init__(self) -> None:
        self.time = 1000.0
        self._due: list[tuple[float, int, Action]] = []
        self._number = count()

    def at(self, moment: float, action: Action) -> None:
        """Run ``action`` at ``moment``."""
        heapq.heappush(self._due, (max(moment, self.time), next(self._number), action))

    def run(self, seconds: float = 0.0) -> None:
        """Let time pass; with 0.0 everything happens that is due now."""
        end = self.time + seconds
        while self._due and self._due[0][0] <= end:
            self.time, _, action = heapq.heappop(self._due)
            action()
        self.time = end


class Thread:
    """The time of one thread: its work takes no real time, so its clock runs before the world's."""

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self._free = 0.0

    def now(self) -> float:
        return max(self.clock.time, self._free)

    def spend(self, seconds: float) -> None:
        """Work, or wait for the disk; nothing else happens on this thread until then."""
        self._free = self.now() + seconds


class Loop(Thread):
    """A member.loop.Loop for one process; ``running`` is the thread that works at this moment."""

    def __init__(self, clock: Clock, died: Callable[[float], object]) -> None:
        super().__init__(clock)
        self.running: Thread = self
        self.alive = True
        self.errors: list[BaseException] = []
        self._died = died
        self._turns: deque[Action] = deque()
        self._awake = False
        self._paused = False

    def soon(self, action: Callable[..., object], *arguments: object) -> None:
        """Run an action in the next turn, in order."""
        self._turns.append(partial(action, *arguments))
        if not self._awake:
            self._awake = True
            self.clock.at(self.now(), self._turn)

    def pause(self) -> None:
        """Stop running actions, as after SIGSTOP.  Messages, requests and timers queue up."""
        self._paused = True

    def resume(self) -> None:
        self._paused = False
        self.soon(lambda: None)

    def later(self, seconds: float, action: Action) -> Action:
        cell = [action]
        self.clock.at(self.now() + seconds, lambda: [self.soon(each) for each in cell])
        return cell.clear

    def failed(self, error: BaseException, _call: object) -> None:
        """Raise the error: nothing fails here but by mistake."""
        self.errors.append(error)

    def run_on(self, thread: Thread, work: Action) -> None:
        """Run an action on one of the process's threads; the process may die of it."""
        if not self.alive:
            return
        self.running = thread
        try:
            work()
        except Killed:
            self.alive = False
            self._died(thread.now())
        except Exception as error:
            self.errors.append(error)
        finally:
            self.running = self

    def _turn(self) -> None:
        """Run the actions that were there at the beginning of the turn, as asyncio does.

        It begins later when the thread is busy.
        """
        if self.now() > self.clock.time:
            self.clock.at(self.now(), self._turn)
            return
        self._awake = False
        if self._paused:
            return
        for _ in range(len(self._turns)):
            self.run_on(self, self._turns.popleft())
        if self._turns and not self._awake:
            self._awake = True
            self.clock.at(self.now(), self._turn)


class Worker(Thread):
    """A storage.worker.Worker: jobs in order, each as long as its disk operations take."""

    def __init__(self, loop: Loop) -> None:
        super().__init__(loop.clock)
        self._loop = loop
        self._jobs: deque[tuple[Action, Callable[[BaseException | None], object]]] = deque()

    def submit(self, job: Action, done: Callable[[BaseException | None], object]) -> None:
        self._jobs.append((job, done))
        if len(self._jobs) == 1:
            self.clock.at(self._loop.running.now(), self._begin)

    def close(self) -> None:
        """Do nothing: there is no thread to end."""

    def _begin(self) -> None:
        self._loop.run_on(self, self._work)

    def _work(self) -> None:
        job, done = self._jobs[0]
        error: BaseException | None = None
        try:
            job()
        except Exception as raised:
            error = raised
        self.clock.at(self.now(), lambda: self._end(done, error))

    def _end(self, done: Callable[[BaseException | None], object], error: BaseException | None) -> None:
        self._loop.soon(done, error)
        self._jobs.popleft()
        if self._jobs:
            self._begin()
