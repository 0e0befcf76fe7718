"""A limited number of threads that handle queued items in batches."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from threading import Condition, Thread
from typing import Generic, TypeVar

T = TypeVar("T")
IDLE_SECONDS = 2.0


class BatchWorkers(Generic[T]):
    """Passes up to ``batch`` items at a time to ``handle``, which must not raise. Idle threads exit."""

    def __init__(self, name: str, handle: Callable[[list[T]], object], threads: int = 1, batch: int = 10_000) -> None:
        self._name = name
        self._handle = handle
        self._batch = batch
        self._unstarted, self._idle = threads, 0
        self._items: deque[T] = deque()
        self._changed = Condition()

    def __len__(self) -> int:
        return len(self._items)

    def submit(self, item: T) -> None:
        with self._changed:
            self._items.append(item)
            self._changed.notify()
            if self._unstarted and len(self._items) > self._idle * self._batch:
                Thread(target=self._run, name=self._name, daemon=True).start()
                self._unstarted -= 1

    def _run(self) -> None:
        while batch := self._take():
            self._handle(batch)

    def _take(self) -> list[T]:
        with self._changed:
            self._idle += 1
            if not self._changed.wait_for(lambda: self._items, IDLE_SECONDS):
                self._unstarted += 1
            self._idle -= 1
            return [self._items.popleft() for _ in range(min(len(self._items), self._batch))]
