"""Serialize the threads that share a lock object."""

from __future__ import annotations

import threading


class ThreadGate:
    """An in-process mutex that one thread can hold at a time."""

    def __init__(self) -> None:
        self._lock = threading.Lock()

    async def enter(self, within: float | None) -> bool:
        return self._lock.acquire(timeout=-1 if within is None else min(max(0.0, within), threading.TIMEOUT_MAX))

    def leave(self) -> None:
        self._lock.release()
