"""The simulated clock, event loop and worker threads.

All nodes share one clock. While a thread is busy, the thread's own time is ahead of the shared clock.
"""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import count

from pyetcd.errors import DamagedState

Action = Callable[[], object]
MAX_ACTIONS = 300_000  # in one call of Clock.run


class Violation(AssertionError):
    """The simulation violated an invariant."""


class Killed(BaseException):
    """Terminates a simulated process. This is a BaseException, so that ``except Exception`` cannot catch it."""


class Clock:
    """Runs actions at simulated times. Actions with the same time run in the order in which they were scheduled."""

    def __init__(self) -> None:
        self.time = 1000.0
        self._due: list[tuple[float, int, Action]] = []
        self._number = count()
        self._end = 0.0

    def at(self, when: float, action: Action) -> None:
        """Schedule ``action`` for the time ``when``."""
        heapq.heappush(self._due, (when if when > self.time else self.time, next(self._number), action))

    def run(self, seconds: float = 0.0) -> None:
        """Advance the clock, and run the actions that become due. With 0.0, run only the actions that are due now."""
        self._end, due = self.time + seconds, self._due
        for _ in range(MAX_ACTIONS):
            if not due or due[0][0] > self._end:
                break
            self.time, _, action = heapq.heappop(due)
            action()
        else:
            raise Violation(f"the members were still busy after {MAX_ACTIONS} events, which indicates a livelock")
        self.time = max(self.time, self._end)

    def interrupt(self) -> None:
        """Make ``run`` return after the current action."""
        self._end = 0.0


class Thread:
    """The time of one simulated thread. Work returns immediately and moves this time ahead of the shared clock."""

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self._busy_until = 0.0

    def now(self) -> float:
        time = self.clock.time
        return time if time > self._busy_until else self._busy_until

    def spend(self, seconds: float) -> None:
        """Block this thread for ``seconds``, to simulate computation or a wait for the disk."""
        self._busy_until = self.now() + seconds


class Loop(Thread):
    """The simulated event loop of one process. ``running`` is the thread that is currently executing."""

    def __init__(self, clock: Clock, on_exit: Callable[[float], object]) -> None:
        super().__init__(clock)
        self.running: Thread = self
        self.alive = True
        self.errors: list[BaseException] = []
        self._on_exit = on_exit
        self._queue: deque[Action] = deque()
        self._is_scheduled = False
        self._paused = False
        self.lag = 0.0  # the time until the next iteration, in which more actions can be queued
        self.after_iteration: Action = bool

    def soon(self, action: Callable[..., object], *arguments: object) -> None:
        """Run an action in the next event loop iteration, after the actions that are already queued."""
        self._queue.append(partial(action, *arguments) if arguments else action)
        if not self._is_scheduled:
            self._is_scheduled = True
            self.clock.at(self.now() + self.lag, self._run_iteration)

    def pause(self) -> None:
        """Stop running actions, as after SIGSTOP.  Messages, requests and timers queue up."""
        self._paused = True

    def resume(self) -> None:
        self._paused = False
        self.soon(lambda: None)

    def later(self, seconds: float, action: Action) -> Action:
        pending = [action]
        self.clock.at(self.now() + seconds, lambda: [self.soon(each) for each in pending])
        return pending.clear

    def failed(self, error: BaseException, _call: object) -> None:
        """Record an unexpected exception, which the simulation then reports as a violation."""
        if not isinstance(error, DamagedState):  # An injected read error may fail a request.
            self.errors.append(error)

    def run_on(self, thread: Thread, work: Action) -> None:
        """Run an action on one of the process's threads. The process exits if the action raises Killed."""
        if not self.alive:
            return
        self.running = thread
        try:
            work()
        except Killed:
            self.alive = False
            self._on_exit(thread.now())
        except Exception as error:
            self.errors.append(error)
        finally:
            self.running = self

    def _run_iteration(self) -> None:
        """Run the actions that were queued before this iteration began, as asyncio does.

        The iteration is postponed while the thread is busy.
        """
        if self._busy_until > self.clock.time:
            self.clock.at(self.now(), self._run_iteration)
            return
        self._is_scheduled = False
        if self._paused:
            return
        for _ in range(len(self._queue)):
            self.run_on(self, self._queue.popleft())
        if self.alive:
            self.after_iteration()


class Worker(Thread):
    """Implements the storage layer's Worker. Jobs run in order, and each job lasts as long as its disk operations."""

    def __init__(self, loop: Loop) -> None:
        super().__init__(loop.clock)
        self._loop = loop
        self.lag = 0.0  # the time that each job waits before it starts
        self.finished = 0
        self._is_working = False
        self._jobs: deque[tuple[Action, Callable[[BaseException | None], object]]] = deque()

    def submit(self, job: Action, on_done: Callable[[BaseException | None], object]) -> None:
        self._jobs.append((job, on_done))
        if len(self._jobs) == 1:
            self.clock.at(self._loop.running.now() + self.lag, self._start_job)

    def close(self) -> None:
        """Run the remaining jobs without their callbacks. The process must exit afterward."""
        for job, _ in list(self._jobs)[self._is_working :]:
            with suppress(Exception):
                job()

    def _start_job(self) -> None:
        self._loop.run_on(self, self._work)

    def _work(self) -> None:
        job, done = self._jobs[0]
        self._is_working = True
        error: BaseException | None = None
        try:
            job()
        except Exception as raised:
            error = raised
        self.clock.at(self.now(), lambda: self._finish_job(done, error))

    def _finish_job(self, done: Callable[[BaseException | None], object], error: BaseException | None) -> None:
        self._loop.soon(done, error)
        self._jobs.popleft()
        self._is_working = False
        self.finished += 1
        if self._jobs:
            self.clock.at(self.now() + self.lag, self._start_job)
