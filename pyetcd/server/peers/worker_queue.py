"""A queue that a limited number of coroutines process in batches."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Awaitable, Callable
from typing import Any, Generic, TypeVar

from pyetcd.consensus.rafthttp.task_group import TaskGroup
from pyetcd.transport.net.twisted_event_loop import Reactor

T = TypeVar("T")
SLOW_CALL_SECONDS = 0.06
"""This is longer than the pause before a retry, so that failing requests do not start spare workers."""


class SpareWorkers:
    """The limit on the spare workers of several queues together."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self.queues: list[WorkerQueue[Any]] = []


class WorkerQueue(Generic[T]):
    """Passes up to ``batch_size`` items at a time to ``process``, with at most ``workers`` calls in progress.

    At most one worker starts in each event loop iteration, which also spreads out the TLS handshakes of a burst.
    Up to ``spare_workers`` additional workers stand in for workers whose call takes longer than SLOW_CALL_SECONDS.
    The spare workers also count against the limit ``shared``.
    """

    def __init__(
        self,
        reactor: Reactor,
        process: Callable[[list[T]], Awaitable[None]],
        shared: SpareWorkers,
        workers: int,
        batch_size: int = 1,
        spare_workers: int = 0,
    ) -> None:
        self._reactor = reactor
        self._process = process
        self._shared = shared
        shared.queues.append(self)
        self._spare_workers = spare_workers
        self._slow_calls: set[object] = set()
        self._workers = workers
        self._batch_size = batch_size
        self._items: OrderedDict[T, None] = OrderedDict()
        self._tasks = TaskGroup(reactor)
        self._running = 0
        self._is_starting = False

    @property
    def is_busy(self) -> bool:
        """True if the regular workers cannot take another item now."""
        return self._running + len(self._items) // self._batch_size >= self._workers

    def add(self, item: T) -> None:
        self._items[item] = None
        self._start_worker()

    def discard(self, item: T) -> None:
        """Remove ``item`` if it is still waiting."""
        self._items.pop(item, None)

    def clear(self) -> None:
        """Remove all waiting items, and cancel the calls in progress."""
        self._items.clear()
        self._tasks.cancel()
        self._is_starting = False

    def _start_worker(self) -> None:
        if self._items and not self._is_starting and self._running < self._limit():
            self._is_starting = True
            self._tasks.start(self._work())

    async def _work(self) -> None:
        self._is_starting = False
        self._running += 1
        try:
            while self._items and self._running <= self._limit():
                batch = [self._items.popitem(last=False)[0] for _ in range(min(self._batch_size, len(self._items)))]
                self._start_worker()
                await self._run(batch)
        finally:
            self._running -= 1
        for queue in self._shared.queues:
            queue._start_worker()

    def _limit(self) -> int:
        if not self._slow_calls:
            return self._workers
        taken = sum(max(queue._running - queue._workers, 0) for queue in self._shared.queues if queue is not self)
        return self._workers + min(len(self._slow_calls), self._spare_workers, self._shared.limit - taken)

    async def _run(self, batch: list[T]) -> None:
        call = object()
        timer = self._reactor.callLater(SLOW_CALL_SECONDS, self._call_is_slow, call)
        try:
            await self._process(batch)
        finally:
            if call in self._slow_calls:
                self._slow_calls.remove(call)
            else:
                timer.cancel()

    def _call_is_slow(self, call: object) -> None:
        self._slow_calls.add(call)
        self._start_worker()
