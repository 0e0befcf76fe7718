"""A mutex that lets only one thread at a time use a shared distributed lock object."""

from __future__ import annotations

import threading
from contextlib import AbstractContextManager


class ThreadMutex:
    """An in-process mutex that one thread can hold at a time."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self.guard: AbstractContextManager[object] = threading.RLock()

    async def acquire(self, timeout: float | None) -> bool:
        return self._lock.acquire(timeout=-1 if timeout is None else min(max(0.0, timeout), threading.TIMEOUT_MAX))

    def release(self) -> None:
        self._lock.release()
